#!/usr/bin/env bash
# Compiles one of the workspace's crates for the tests, with clippy (see `for_tests` in src/build.rs).
# It needs bash, because dash drops variables with a hyphen in their name, such as CARGO_BIN_EXE_kubectl-tracer.

# Cargo compiles a crate again for its unit tests. They are too short to gain from optimization, and no profile can say so.
case " $* " in *" --test "*) set -- "$@" -C opt-level=0 ;; esac
exec "$TRACER_CLIPPY" "$@"
