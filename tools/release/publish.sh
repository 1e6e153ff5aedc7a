#!/usr/bin/env bash
# Publishes the draft of draft.sh: on JSR, on npm, and last as a release. All checks come first, since a registry never
# takes a version twice. After a failure, another run publishes the rest.
set -euo pipefail
tag=$GITHUB_REF_NAME

fail() {
  echo "cannot publish $*" >&2
  exit 1
}

gh release download "$tag" --dir dist/release
(cd dist/release && sha256sum --check --quiet SHA256SUMS)
deno run --allow-all tools/release/npm.ts "$REPOSITORY"

unpublished=()
# The main package comes last, since it needs those of the platforms.
for file in ./dist/npm/{client,platform-*,ollie}.tgz; do
  package=$(tar -xzOf "$file" package/package.json | jq -r '"\(.name)@\(.version)"')
  if sum=$(npm view "$package" dist.shasum 2>/dev/null) && [[ $sum ]]; then
    # An executable always results in the same package. The bytes of the modules can vary for one commit.
    [[ $file != */platform-* || $(sha1sum "$file") == "$sum "* ]] ||
      fail "$package: npm has this version from another build; raise the version"
    continue
  fi
  # A dry run logs in as the package's trusted publisher, but only warns if npm refuses that.
  log=$(npm publish --dry-run --access public "$file" 2>&1) || fail "$package: $log"
  [[ $log != *"requires you to be logged in"* ]] ||
    fail "$package: npm does not trust this workflow; set up the package as RELEASING.md says"
  unpublished+=("$file")
done

# JSR comes first, since no dry run asks its server whether it accepts the package. Deno skips a version that JSR has.
deno publish
for file in "${unpublished[@]}"; do npm publish --access public "$file"; done
gh release edit "$tag" --title "$tag" --draft=false
