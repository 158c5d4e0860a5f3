#!/bin/sh
# Runs before the server, whose options are the arguments. A container that restarts keeps the Secrets of its pod, whose names are in
# OWN_*. It reads the names of the valid ones, VALID_*, anew. These are empty after a rollback to an older chart.
is_valid() {
  case " $2 " in
    "  " | *" ${1:--} "*) ;;
    *) false ;;
  esac
}
if ! is_valid "$OWN_PASSWORD" "$VALID_PASSWORDS" || ! is_valid "$OWN_BUS" "$VALID_BUS"; then
  echo "The secrets of this pod are retired. Delete the pod, or wait for the upgrade to replace it." >&2
  exit 1
fi
if [ -n "$OWN_PREVIOUS" ] && is_valid "$OWN_PREVIOUS" "$VALID_PASSWORDS"; then
  set -- "$@" --user default on ">$REDISCLI_AUTH" ">$PREVIOUS_PASSWORD" '~*' '&*' +@all
fi
