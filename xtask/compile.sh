#!/usr/bin/env bash
# Compiles one of the workspace's crates for the tests, with clippy (see `for_tests` in src/build.rs).
# It needs bash, because dash drops variables with a hyphen in their name, such as CARGO_BIN_EXE_kubectl-tracer.

case " $* " in
# Cargo compiles a crate again for its unit tests. They are too short to gain from optimization, and no profile can say so.
*" --test "*) set -- "$@" -C opt-level=0 ;;
# Only the complete run optimizes, and it lints the same code with the unit tests. clippy would also turn off rustc's own
# optimizations, which leaves more work for LLVM. Each codegen unit has its own copy of all that is inlined.
*" opt-level=1 "*) exec "$@" -C codegen-units=4 ;;
esac
exec "$TRACER_CLIPPY" "$@"
