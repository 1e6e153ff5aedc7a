# Stand-ins for the programs with which a release reaches GitHub, JSR and npm. Bash loads them by BASH_ENV.
# $SERVICES has the state. Its file `public` has a line for each thing that was published, with its build.

# Fails at the point $FAIL_AT of a run. A change has a point before it and one after it, as its answer can be lost.
pass() {
  echo >>"$SERVICES/points"
  local points
  mapfile points <"$SERVICES/points"
  [[ ${#points[@]} != "$FAIL_AT" ]]
}

announce() { echo "$*" >>"$SERVICES/public"; }

gh() {
  pass || return
  local release=$SERVICES/release
  case "${*:2}" in
    "list --json tagName,name")
      [[ ! -e $release ]] || echo "[{\"tagName\": \"v1.0.0\", \"name\": \"$(<"$release/.title")\"}]"
      return
      ;;
    "download v1.0.0 --dir dist/release") mkdir -p "$5" && cp "$release"/* "$5" ;;
    "create v1.0.0 --draft --title "*)
      mkdir "$release" && echo "$6" >"$release/.title" && pass && cp "${@:9}" "$release"
      ;;
    "delete v1.0.0 --yes") rm -r "$release" ;;
    "edit v1.0.0 --title "*)
      echo "$5" >"$release/.title"
      [[ ${6-} != --draft=false || -e $release/.public ]] ||
        { : >"$release/.public" && announce release "$(<"$release/archive")"; }
      ;;
    *) false ;;
  esac && pass
}

deno() {
  if [[ $1 = publish ]]; then
    pass || return
    [[ -e $SERVICES/jsr ]] || { : >"$SERVICES/jsr" && announce jsr; }
    pass
  else
    mkdir -p dist/npm package
    for name in client platform-a ollie; do
      echo "{\"name\": \"$name\", \"version\": \"1.0.0\", \"build\": $(<dist/release/archive)}" >package/package.json
      tar --mtime=@0 -czf "dist/npm/$name.tgz" package/package.json
    done
  fi
}

npm() {
  pass || return
  local file=${*: -1}
  local name=${file##*/}
  name=${name%.tgz}
  if [[ $1 = view ]]; then
    cat "$SERVICES/$2"
  elif [[ -e $SERVICES/$name@1.0.0 ]]; then
    false
  elif [[ $2 = --dry-run ]]; then
    [[ $name != "${UNTRUSTED-}" ]] || echo "npm warn publish This command requires you to be logged in (dry-run)" >&2
  else
    sha1sum "$file" | cut -d " " -f 1 >"$SERVICES/$name@1.0.0"
    announce "$name" "$(<dist/release/archive)"
    pass
  fi
}
