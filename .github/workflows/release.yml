name: Release

on:
  push:
    tags: ["v*"]

permissions: {}

jobs:
  # Read-only permissions, because compiling runs code from every dependency.
  dist:
    strategy:
      matrix:
        system: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 60
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Compare the tag with the version
        run: |
          version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but Cargo.toml has version $version: tag v$version, or change the version."
            exit 1
          fi
      # Compiled on Debian 12, so that the package runs there. The image's base is Debian 13.
      - run: make dist RUST_IMAGE=rust:1.95-slim-bookworm
      - name: Install the package
        run: |
          sudo apt-get install --yes ./target/dist/*.deb
          outbox --version
      - uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.system }}
          path: target/dist/
          if-no-files-found: error

  publish:
    needs: dist
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write # the release
      packages: write # the image
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          path: dist
          merge-multiple: true
      - name: Compare checksums
        run: cd dist && sha256sum --check ./*.sha256
      - name: Push the image for both architectures under one name
        run: |
          version=${GITHUB_REF_NAME#v}
          image=ghcr.io/${GITHUB_REPOSITORY,,}
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          for architecture in amd64 arm64; do
            docker load --input "dist/ordered-outbox-image-$version-$architecture.tar.gz"
            docker tag "ordered-outbox:$version" "$image:$version-$architecture"
            docker push "$image:$version-$architecture"
          done
          docker buildx imagetools create --tag "$image:$version" "$image:$version-amd64" "$image:$version-arm64"
      # Last, so that the release is complete when it becomes visible.
      - name: Make the release
        run: |
          version=${GITHUB_REF_NAME#v}
          awk -v version="[$version]" '/^## / { found = $2 == version; next } found' CHANGELOG.md >notes
          if [[ $version = *-* ]]; then set -- --prerelease; fi
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "$version" --notes-file notes "$@" dist/*
