#!/usr/bin/env bash
# Stores the files of dist/release in a draft of the tag's release, from which publish.sh takes them. A complete draft
# is kept, since a registry may already have the packages of that build.
#
# The title is the state: "incomplete" during the upload, then the commit, and the tag once the release is public.
set -euo pipefail
tag=$GITHUB_REF_NAME

# Unlike `gh release view`, a listing fails only if GitHub does.
title=$(gh release list --json tagName,name | jq -r --arg tag "$tag" '.[] | select(.tagName == $tag) | .name')
case $title in
  "$GITHUB_SHA" | "$tag") exit ;;
  incomplete) gh release delete "$tag" --yes ;;
  "") ;;
  *)
    echo "cannot release $tag: it has a release of another commit;" \
      "if neither JSR nor npm has this version, delete that release, and otherwise raise the version" >&2
    exit 1
    ;;
esac
gh release create "$tag" --draft --title incomplete --verify-tag --generate-notes dist/release/*
gh release edit "$tag" --title "$GITHUB_SHA"
