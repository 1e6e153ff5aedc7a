# Builds a package, as the phases of Nixpkgs do.

installManPage() {
  install -D -m 644 -t "$out/share/man/man1" "$@"
}

installShellCompletion() {
  for file; do
    case $file in
      --*) ;;
      *) install -D -m 644 -t "$out/share/completions" "$file" ;;
    esac
  done
}

# As in Nixpkgs, the path of this loader is longer than the one that the executable names.
install -D "$(patchelf --print-interpreter /bin/bash)" "$out/loader"
tar -xzf "$src"
cd ollie-*
eval "$installPhase"
eval "$installCheckPhase"
