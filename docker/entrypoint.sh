#!/bin/sh
# Follows the conventions of the official images of Redis and Valkey:
#   options or a configuration file alone start the server with them;
#   root hands /data to the server's user and becomes that user, as far as its capabilities allow;
#   the words of VALKEY_EXTRA_FLAGS are added to a server's options;
#   any other command is run as it is.
set -e

case "${1:-}" in
  -* | *.conf) set -- eagledb "$@" ;;
esac

as_redis='setpriv --reuid=redis --regid=redis --clear-groups --'

case "${1##*/}" in
  eagledb | redis-server | valkey-server)
    if [ "$(id -u)" = 0 ] && $as_redis true 2>/dev/null; then
      find . ! -user redis -exec chown --no-dereference redis:redis {} + ||
        echo "Some files in $PWD keep their owner. The server runs as the user redis." >&2
      exec $as_redis "$0" "$@"
    fi
    # Files of the server are nobody else's business, unless the caller decided otherwise.
    [ "$(umask)" != 0022 ] || umask 0077
    case "${2:-}" in
      # A word without a dash, a dot or a slash in its place is a command for administrators.
      '' | -* | *.* | */*)
        set -f
        # shellcheck disable=SC2086 # split into words on purpose
        set -- "$@" ${VALKEY_EXTRA_FLAGS:-}
        ;;
    esac
    ;;
esac
exec "$@"
