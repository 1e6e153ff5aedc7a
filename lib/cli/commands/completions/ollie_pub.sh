# ollie_pub [-d TEXT] BUS TOPIC publishes an event from bash 5 or zsh, as `ollie pub` does, but without starting ollie.
# It writes into a directory, or sends the event to a hub with curl. It leaves all that it does not know to `ollie pub`:
# other systems, options, buses and topics, a missing directory, a bus that other users can change, and a umask that
# would hide the event from its readers.
# This function was printed by `ollie completions --pub`.
ollie_pub() {
  case $#:${1-}:${3-} in
    2:ws://* | 2:wss://* | 2:http://* | 2:https://* | 4:-d:ws://* | 4:-d:wss://* | 4:-d:http://* | 4:-d:https://*)
      _ollie_post "$@"
      return
      ;;
  esac
  # Only on Linux does `sync` take a file, and wait for the disk. An old bash lacks the clock, and `local -`.
  if [[ $OSTYPE != linux* || -z ${ZSH_VERSION-}${EPOCHREALTIME-} ]]; then
    ollie pub "$@"
    return
  fi
  local bus='' topic='' name now second file state
  if [[ -n ${ZSH_VERSION-} ]]; then
    emulate -L zsh
    zmodload zsh/datetime
  else
    local -
  fi
  # The file in tmp/ locks its name, so a redirection must not replace a file that exists.
  set -C
  case $#:${1-} in
    2:*) bus=$1 topic=$2 ;;
    4:-d) bus=$3 topic=$4 ;;
  esac
  name=${topic//[%]/%25}
  name=${name//[\/]/%2F}
  if [[ -z $bus || $bus == -* || ${bus%%/*} == *[:\!]* || -z ${EPOCHREALTIME-} || -n ${TRACEPARENT-} ||
    ! -d $bus/events || -L $bus/events || ! -d $bus/tmp || -L $bus/tmp ||
    .$topic. == *..* || $topic == -* || $topic == __* || $topic == *[^!-~]* || $topic == *[\*\>]* ||
    ${#name} -gt 200 || $(umask) != *[0-3][0-3] ]] || ! _ollie_is_private "$bus"; then
    ollie pub "$@"
    return
  fi

  # Nanoseconds. Bash counts microseconds, and zsh prints one digit too many.
  now=${EPOCHREALTIME//[!0-9]/}000
  now=${now:0:19}
  while true; do
    if [[ -n ${ZSH_VERSION-} ]]; then
      TZ=UTC0 strftime -s second %Y-%m-%dT%H:%M:%S "${now:0:10}"
    else
      TZ=UTC0 printf -v second '%(%Y-%m-%dT%H:%M:%S)T' "${now:0:10}"
    fi
    file=$second,${now:10}+00:00_$name
    state=
    # Open the file only here. If it were opened twice, another user could put a link in its place in between.
    {
      {
        state=taken
        if [[ ! -e $bus/events/$file ]]; then
          state=failed
          if [[ $# == 2 ]]; then _ollie_read "$bus/tmp/$file"; else printf %s "$2"; fi >&3 2>&4 &&
            command sync -- "$bus/tmp/$file" 2>&4 && command mv -f -- "$bus/tmp/$file" "$bus/events/" 2>&4 &&
            state=published && command sync -- "$bus/events" 2>&4 && return
        fi
        [[ $state == published ]] || command rm -f -- "$bus/tmp/$file"
      } 3> "$bus/tmp/$file"
    } 4>&2 2> /dev/null || true
    if [[ $state == failed ]]; then
      printf 'ollie_pub: cannot publish to %s: see the message above\n' "$bus" >&2
      return 1
    elif [[ $state == published ]]; then
      printf 'ollie_pub: published as %s, but it may not survive a power cut: see the message above\n' "$file" >&2
      return 1
    elif [[ -z $state && ! -e $bus/tmp/$file ]]; then
      # `ollie pub` says why a file cannot be created.
      ollie pub "$@"
      return
    fi
    now=$((now + 1))
  done
}

# Publishes to a hub. It retries for half a minute, under a key that makes the hub store the event once.
_ollie_post() {
  if [[ -n ${ZSH_VERSION-} ]]; then emulate -L zsh; fi
  local bus=$1 topic=$2 token='' host key response code
  local -a options
  if [[ $# == 4 ]]; then bus=$3 topic=$4; fi
  host=${bus#*://}
  if [[ $host == :*@* ]]; then
    token=${host%%@*} token=${token#:} host=${host#*@}
  fi
  # Other characters need escapes, curl has other rules for proxies and certificates, and it hangs on a closed input.
  if [[ $token$topic == *[^A-Za-z0-9._:-]* || $host == *[^A-Za-z0-9._:/-]* || .$topic. == *..* || $topic == -* ||
    -n ${TRACEPARENT-}${OLLIE_CA-}${HTTP_PROXY-}${http_proxy-}${HTTPS_PROXY-}${https_proxy-}${ALL_PROXY-}${all_proxy-} ]] ||
    ! { true 3<&0; } 2> /dev/null || ! command -v curl > /dev/null || ! key=$(command od -An -N16 -tx1 /dev/urandom); then
    # The variable keeps the token off the command line.
    if [[ $# == 4 ]]; then OLLIE_BUS=$bus ollie pub -d "$2" -t "$topic"; else OLLIE_BUS=$bus ollie pub -t "$topic"; fi
    return
  fi
  options=(
    --silent --write-out '\n%{http_code}%{errormsg}' --retry 30 --retry-delay 1 --retry-max-time 30 --retry-all-errors
    --connect-timeout 10 --speed-limit 1 --speed-time 10 --header 'Content-Type:' --header "Idempotency-Key: ${key// /}"
    --data-binary @- --config /dev/fd/3
  )
  case $bus in
    wss:* | https:*) options+=("https://${host%/}/pub/$topic") ;;
    *) options+=("http://${host%/}/pub/$topic") ;;
  esac
  response=$(
    if [[ $# == 4 ]]; then exec < <(printf %s "$2"); fi
    command curl --disable "${options[@]}" 3< <([[ -z $token ]] || printf 'oauth2-bearer = "%s"\n' "$token")
  ) || true
  code=${response##*$'\n'}
  [[ $code == 200 && $response == *'"id":'* ]] && return
  # The last line before the status is the hub's reason.
  response=${response%$'\n'*} response=${response%$'\n'} response=${response##*$'\n'}
  if [[ -n ${code:3} ]]; then response=${code:3}; fi
  printf 'ollie_pub: cannot publish to %s: %s\n' "${bus%%://*}://$host" "${response:-status $code}" >&2
  return 1
}

# Copies standard input to standard output, which is the file $1. Fails for more than the 10 MiB that readers accept.
_ollie_read() {
  command head -c 10485761 || return
  (($(command wc -c < "$1") <= 10485760)) && return
  echo 'ollie_pub: standard input is longer than the limit of 10 MiB; split it, or publish its location instead' >&2
  return 1
}

# Succeeds if the way to a bus has no link, and no other user can change it. A shell cannot confine its writes.
_ollie_is_private() {
  local bus=$1 directory found
  local -a parents
  [[ $bus == /* ]] || bus=$PWD/$bus
  directory=$bus
  while [[ -n $directory ]]; do
    parents+=("$directory")
    directory=${directory%/*}
  done
  # In a sticky directory, other users can add names, but cannot replace ours.
  found=$(command find "${parents[@]}" "$bus/events" "$bus/tmp" -prune \( -type l -o ! -user 0 ! -user "$EUID" -o \
    \( -perm -020 -o -perm -002 \) \( ! -perm -1000 -o -samefile "$bus/tmp" \) \) -print 2>&1) && [[ -z $found ]]
}
