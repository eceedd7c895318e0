#!/usr/bin/env bash
# Compiles one of the workspace's crates for the tests, with clippy (see `for_tests` in src/build.rs).
# It needs bash, because dash drops variables with a hyphen in their name, such as CARGO_BIN_EXE_kubectl-tracer.

# Inline small functions, and keep variables in registers. `opt-level=1` gives code that is a fifth faster, but takes more
# than twice as long to compile.
PASSES='function(sroa,simplifycfg),cgscc(inline,function(sroa,early-cse,simplifycfg)),globaldce'

case " $* " in
# Test programs are not optimized.
*" --test "*) ;;
# The crates that the complete run optimizes; no profile can name passes. clippy would turn off rustc's own optimizations,
# and checks the same code with the unit tests.
*" codegen-units=1 "*) exec "$@" -C "passes=$PASSES" ;;
esac
exec "$TRACER_CLIPPY" "$@"
