#!/bin/sh
# A custom plugin of node-problem-detector: asks tracer on this node about problems that all its pods share.
#
#   tracer.sh [sick|warning]    sick (the default): the node drops packets; for a permanent rule
#                               warning: it soon will; for a temporary rule
#
# Only full neighbour tables and full connection tracking count. A pod's own network policy or full receive buffer is no
# reason to cordon a node. A table that thrashes costs time and loses nothing yet, so it is a warning.
#
# Exit codes:
#   0  no problem
#   1  the problem exists
#   2  unknown (`sick` only): the agent does not answer, or it does not see everything. The condition is then Unknown.
# node-problem-detector creates an event for every run of a temporary rule that ends with 1 or more, so `warning` ends
# with 0 if the state is unknown. One line on stdout has the reason in each case.
#
# TRACER is the program (default: tracer), TRACER_AGENT the agent's address, as for tracer itself.
# The script needs a POSIX shell, sed, awk and grep. tracer writes one JSON value per line.

problem=${1:-sick}
case $problem in
sick) rules='table-full:node|conntrack-full:node' unknown=2 ;;
warning) rules='table-fills:omen|table-thrashes:node|conntrack-full:omen' unknown=0 ;;
*)
    echo "usage: tracer.sh [sick|warning]"
    exit 2
    ;;
esac

# Prints one line, cut to the max_output_length of the plugin's configuration. A sentence begins with its cause.
report() {
    printf '%s\n' "$1" | sed 's/^\(.\{237\}\).\{4,\}$/\1.../'
}

# A poller must not start traces. An older tracer ignores the variable, but would refuse the flag.
export TRACER_TRACE=0
if ! verdict=$(${TRACER:-tracer} why --output json 2>&1); then
    # The last line has the reason.
    printf '%s\n' "$verdict" | sed -n '$p'
    exit $unknown
fi

# The value of a key of the outermost object, and the first sentence.
health=$(printf '%s\n' "$verdict" | sed -n 's/^  "health": "\([a-z_]*\)",\{0,1\}$/\1/p')
sentence=$(printf '%s\n' "$verdict" |
    sed -n '/^  "sentences": \[$/{n;s/^ *"\(.*\)",\{0,1\}$/\1/;s/\\\(["\\]\)/\1/g;p;q;}')
if [ -z "$health" ] || [ -z "$sentence" ]; then
    echo "tracer why wrote something else than a verdict"
    exit $unknown
fi

# The sentence of the first finding with one of these rules and weights.
found=$(printf '%s\n' "$verdict" | awk -v rules="^($rules)\$" '
    function value() {
        sub(/^ *"[a-z]*": "/, "")
        sub(/",?$/, "")
        gsub(/\\"/, "\"")
        gsub(/\\\\/, "\\")
        return $0
    }
    /^    [{]$/ { rule = weight = sentence = "" }
    /^      "rule": "/ { rule = value() }
    /^      "weight": "/ { weight = value() }
    /^      "sentence": "/ { sentence = value() }
    /^    [}],?$/ && (rule ":" weight) ~ rules { print sentence; exit }
')
if [ -n "$found" ]; then
    report "$found"
    exit 1
fi
report "$sentence"
# Without these hooks, finding nothing proves nothing.
if printf '%s\n' "$verdict" | grep -Eq '^ *"[a-z ]*: the hook (neigh|dns) is '; then
    exit $unknown
fi
exit 0
