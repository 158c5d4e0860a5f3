#!/bin/sh
# Follows the conventions of the official images of Redis and Valkey:
#   options or a configuration file alone start the server with them;
#   root hands /data to the server's user and becomes that user, as far as its capabilities allow; SKIP_DROP_PRIVS prevents both;
#   root also hands over a configuration file that this user cannot read; SKIP_FIX_PERMS leaves all owners as they are;
#   the words of VALKEY_EXTRA_FLAGS are added to a server's options;
#   any other command is run as it is.
set -e

case "${1:-}" in
  -* | *.conf) set -- eagledb "$@" ;;
esac

as_redis='setpriv --reuid=redis --regid=redis --clear-groups --'

# is_closed WORD: whether it names a file that the server's user cannot read.
is_closed() { [ -f "$1" ] && ! $as_redis test -r "$1"; }

case "${1##*/}" in
  eagledb | redis-server | valkey-server)
    if [ "$(id -u)" = 0 ] && [ -z "${SKIP_DROP_PRIVS:-}" ] && $as_redis true 2>/dev/null; then
      if [ -z "${SKIP_FIX_PERMS:-}" ]; then
        find . ! -user redis -exec chown --no-dereference redis:redis {} + ||
          echo "Some files in $PWD keep their owner. The server runs as the user redis." >&2
        ! is_closed "${2:-}" || chown --no-dereference redis "$2" 2>/dev/null || true
      fi
      # The file is on a read-only mount, or in a closed directory. Root opens it for the server.
      if is_closed "${2:-}"; then
        echo "The user redis cannot read $2. The server gets it as standard input, so CONFIG REWRITE will not work." >&2
        program=$1 file=$2
        shift 2
        exec $as_redis "$0" "$program" - "$@" <"$file"
      fi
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
