#!/bin/sh
# Runs before the server, whose options are the arguments. A container that restarts keeps the Secrets of its pod, whose names are in
# OWN_*. It reads two lists of names anew: VALID_* of the release, and NEXT_* of an upgrade that has begun. An empty list retires nothing.
is_listed() {
  case " $2 " in
    "  " | *" ${1:--} "*) ;;
    *) false ;;
  esac
}
if ! is_listed "$OWN_PASSWORD" "$VALID_PASSWORDS" || ! is_listed "$OWN_BUS" "$VALID_BUS"; then
  echo "The secrets of this pod are retired. Delete the pod, or wait for the upgrade to replace it." >&2
  exit 1
fi
if ! is_listed "$OWN_PASSWORD" "$NEXT_PASSWORDS" || ! is_listed "$OWN_BUS" "$NEXT_BUS"; then
  echo "An upgrade has retired the secrets of this pod. Wait for it. If it has failed, delete the ConfigMap ${POD_NAME%-*}-upgrade." >&2
  exit 1
fi
if [ -n "$OWN_PREVIOUS" ] && is_listed "$OWN_PREVIOUS" "$VALID_PASSWORDS" && is_listed "$OWN_PREVIOUS" "$NEXT_PASSWORDS"; then
  set -- "$@" --user default on ">$REDISCLI_AUTH" ">$PREVIOUS_PASSWORD" '~*' '&*' +@all
fi
