#!/usr/bin/env bash
# The compiler's wrapper for tests/run.sh. A crate's unit tests are a second copy of the crate, which takes longer to optimise than to
# run. Cargo's profiles cannot tell the two copies apart. EAGLEDB_RUSTC_WRAPPER is the user's own wrapper, if there is one.
case " $* " in
  # The crash simulator needs some optimisation.
  *' --crate-name eagle_core '*' --test '*) set -- "$@" -C opt-level=s ;;
  *' --crate-name cluster_sim '*) ;;
  # The build of `cargo quick`. A large test program should still compile on several cores.
  *' -C codegen-units=1 '*' --test '*) set -- "$@" -C opt-level=0 -C codegen-units=16 ;;
  *' --test '*) set -- "$@" -C opt-level=0 ;;
esac
exec ${EAGLEDB_RUSTC_WRAPPER:+"$EAGLEDB_RUSTC_WRAPPER"} "$@"
