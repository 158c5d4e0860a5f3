#!/bin/sh
# Follows the conventions of the official images of Redis and Valkey:
#   options or a configuration file alone start the server with them;
#   as root, /data is handed to the server's user, and so are we;
#   the words of VALKEY_EXTRA_FLAGS are added to a server's options;
#   any other command is run as it is.
set -e

case "${1:-}" in
  -* | *.conf) set -- eagledb "$@" ;;
esac

case "$1" in
  eagledb | redis-server | valkey-server)
    if [ "$(id -u)" = 0 ]; then
      find . ! -user redis -exec chown redis:redis {} +
      exec setpriv --reuid=redis --regid=redis --clear-groups -- "$0" "$@"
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
