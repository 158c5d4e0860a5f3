# Completion of eagledb's command line: subcommands, configuration files, and the directives, which the running program's
# manual of the configuration names.
# shellcheck disable=SC2207  # No name that is completed has a space, but for files, which -o filenames takes care of.
_eagledb() {
  local word=${COMP_WORDS[COMP_CWORD]}
  COMPREPLY=()
  case ${COMP_WORDS[1]}:$COMP_CWORD in
    cluster:2) COMPREPLY=($(compgen -W "start stop restart status create add remove replace scale rebalance upgrade" -- "$word")) ;;
    pool:2) COMPREPLY=($(compgen -W "check log" -- "$word")) ;;
    cluster:* | backup:* | restore:* | move:*)
      local command=("${COMP_WORDS[1]}")
      [[ ${COMP_WORDS[1]} != cluster ]] || command+=("${COMP_WORDS[2]}")
      if [[ $word == -* ]]; then
        COMPREPLY=($(compgen -W "$("${COMP_WORDS[0]}" "${command[@]}" --help 2>/dev/null | grep -oE -- '--[a-z][a-z-]+' | sort -u)" -- "$word"))
      else
        COMPREPLY=($(compgen -f -- "$word"))
      fi
      ;;
    *)
      if [[ $word == -* ]]; then
        COMPREPLY=($(compgen -W "--help --version --check-system --test-memory @DIRECTIVES@" -- "$word"))
      else
        COMPREPLY=($(compgen -f -- "$word"))
        ((COMP_CWORD > 1)) || COMPREPLY+=($(compgen -W "cluster backup restore move pool" -- "$word"))
      fi
      ;;
  esac
}
complete -o filenames -F _eagledb eagledb
