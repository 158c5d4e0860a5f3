#!/bin/sh
# Health checks and scripts that were written for Valkey's image call the client by this name, and give it its password so.
[ -z "${VALKEYCLI_AUTH:-}" ] || export REDISCLI_AUTH="$VALKEYCLI_AUTH"
exec redis-cli "$@"
