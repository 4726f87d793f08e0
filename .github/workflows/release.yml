name: Release

on:
  push:
    tags: ["v*"]
  # A rehearsal: it builds and tries every package, and publishes nothing.
  workflow_dispatch:

permissions: {}

jobs:
  # Read-only permissions, because compiling runs code from every dependency.
  dist:
    strategy:
      fail-fast: false
      matrix:
        system: [ubuntu-24.04, ubuntu-24.04-arm, macos-15-intel, macos-15]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 90
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - name: Read the version, and compare a tag with it
        run: |
          version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
          echo "RELEASE_VERSION=$version" >>"$GITHUB_ENV"
          if [ "$GITHUB_REF_TYPE" = tag ] && [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but Cargo.toml has version $version: tag v$version, or change the version."
            exit 1
          fi
      - uses: actions/setup-node@a0853c24544627f65ddf259abe73b1d18a591444 # v5.0.0
        with:
          node-version: 26
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
        with:
          python-version: "3.15"
      - name: Install Rust
        run: |
          rustup toolchain install 1.100.1 --profile minimal
          rustup default 1.100.1
      # Compiled on Debian 12, so that the packages run there. The image's base is Debian 13.
      # Not `slim`: librdkafka and OpenSSL need g++, make and perl, which macOS runners also have.
      - if: runner.os == 'Linux'
        run: make dist RUST_IMAGE=rust:1.100-bookworm
      - if: runner.os == 'macOS'
        run: make dist
      - name: Install the wheel and the npm packages, and deliver a message
        run: .ci/registries target/dist
      - name: Install the Debian package
        if: runner.os == 'Linux'
        run: |
          sudo apt-get install --yes ./target/dist/*.deb
          outbox --version
      # With build dependencies, because one of them holds the source of the bundled OpenSSL.
      - name: Write the SBOM
        shell: bash # with pipefail
        run: |
          features=$(sed -n 's/^DIST_FEATURES := //p' Makefile)
          sbom=ordered-outbox-$RELEASE_VERSION-$(rustc --print host-tuple).cdx.json
          cargo tree --locked --package ordered-outbox --features "${features:?}" --edges normal,build \
            --prefix none --format '{p}|{l}|' |
            jq --null-input --raw-input --from-file .github/sbom.jq >"target/dist/$sbom"
          cd target/dist
          shasum --algorithm 256 "$sbom" >"$sbom.sha256"
      - name: Keep one copy of the npm launcher
        if: matrix.system != 'ubuntu-24.04'
        run: rm target/dist/ordered-outbox-cli-[0-9]*
      - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        with:
          name: ${{ matrix.system }}
          path: target/dist/
          if-no-files-found: error

  clients:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - uses: actions/setup-node@a0853c24544627f65ddf259abe73b1d18a591444 # v5.0.0
        with:
          node-version: 26
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
        with:
          python-version: "3.15"
      - run: .github/use-java
      # Go needs no artifact: its proxy reads a tag.
      - name: Build the client packages
        run: |
          version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
          for client in typescript python java; do make -C "clients/$client" dist; done
          mkdir files
          mv target/dist/clients/{typescript,python}/* files
          (cd target/dist/clients/java && zip --recurse-paths "$GITHUB_WORKSPACE/files/ordered-outbox-java-$version.zip" io)
          cd files
          for file in *; do sha256sum "$file" >"$file.sha256"; done
      - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        with:
          name: clients
          path: files/
          if-no-files-found: error

  # Every job that publishes needs this one, so a rehearsal skips them all.
  publish:
    if: github.event_name == 'push'
    needs: [dist, clients]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write # the release
      packages: write # the image
      id-token: write # to sign the provenance
      attestations: write # to store it
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - uses: actions/download-artifact@37930b1c2abaa49bbe596cd826c3c89aef350131 # v7.0.0
        with:
          path: dist
          merge-multiple: true
      - name: Compare checksums
        run: cd dist && sha256sum --check ./*.sha256
      # Here and not in the jobs that build, so that no dependency's code can sign.
      - name: Sign the provenance of the files
        id: provenance
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-path: dist/*
      - name: Push the image for both architectures under one name
        id: image
        shell: bash # with pipefail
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
          digest=$(docker buildx imagetools inspect "$image:$version" --format '{{json .Manifest}}' | jq --raw-output .digest)
          printf 'name=%s\ndigest=%s\n' "$image" "$digest" >>"$GITHUB_OUTPUT"
      - name: Sign the provenance of the image
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-name: ${{ steps.image.outputs.name }}
          subject-digest: ${{ steps.image.outputs.digest }}
          push-to-registry: true
          create-storage-record: false # would need another permission
      # Last, so that the release is complete when it becomes visible.
      - name: Make the release
        env:
          PROVENANCE: ${{ steps.provenance.outputs.bundle-path }}
        run: |
          version=${GITHUB_REF_NAME#v}
          cp "$PROVENANCE" "dist/ordered-outbox-$version.sigstore.json"
          awk -v version="[$version]" '/^## / { found = $2 == version; next } found' CHANGELOG.md >notes
          if [[ $version = *-* ]]; then set -- --prerelease; fi
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "$version" --notes-file notes "$@" dist/*

  # The registries trust this workflow in a job's environment; see CONTRIBUTING.md#releases.
  # Each job skips what is already published, so it can be run again.
  #
  # PyPI allows one pending publisher for a repository, workflow and environment, so each of our two
  # projects has an environment of its own.
  pypi:
    needs: publish
    strategy:
      fail-fast: false
      matrix:
        include:
          - { project: ordered_outbox, environment: release }
          - { project: ordered_outbox_cli, environment: release-cli }
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    environment: ${{ matrix.environment }}
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@37930b1c2abaa49bbe596cd826c3c89aef350131 # v7.0.0
        with:
          path: dist
          merge-multiple: true
      - name: Select the project's files
        env:
          PROJECT: ${{ matrix.project }}
        run: |
          mkdir wheels
          mv dist/"$PROJECT"-* wheels
          rm wheels/*.sha256
      - uses: pypa/gh-action-pypi-publish@dc37677b2e1c63e2034f94d8a5b11f265b73ba33 # v1.14.2
        with:
          packages-dir: wheels
          skip-existing: true

  npm:
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    environment: release
    permissions:
      id-token: write
    steps:
      # Trusted publishing needs npm 11.5.1 or later.
      - uses: actions/setup-node@a0853c24544627f65ddf259abe73b1d18a591444 # v5.0.0
        with:
          node-version: 26
      - uses: actions/download-artifact@37930b1c2abaa49bbe596cd826c3c89aef350131 # v7.0.0
        with:
          path: dist
          merge-multiple: true
      # The launcher is last, so that nobody installs it before its program exists.
      - name: Publish the packages
        run: |
          version=${GITHUB_REF_NAME#v}
          if [[ $version = *-* ]]; then tag=next; else tag=latest; fi
          for file in ./dist/ordered-outbox-{,cli-{darwin-arm64-,darwin-x64-,linux-arm64-,linux-x64-,}}"$version.tgz"; do
            name=$(tar -xOf "$file" package/package.json | jq --raw-output .name)
            if [ -z "$(npm view "$name@$version" version 2>/dev/null)" ]; then
              npm publish "$file" --access public --tag "$tag"
            fi
          done

  crate:
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    environment: release
    permissions:
      contents: read
      id-token: write
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - name: Install Rust
        run: |
          rustup toolchain install 1.100.1 --profile minimal
          rustup default 1.100.1
      - uses: rust-lang/crates-io-auth-action@c6f97d42243bad5fab37ca0427f495c86d5b1a18 # v1.0.5
        id: auth
      # --no-verify, so that no dependency's code runs with the token. `make check-package` compiles
      # the packaged crate.
      - name: Publish the crate
        env:
          CARGO_REGISTRY_TOKEN: ${{ steps.auth.outputs.token }}
        run: |
          (cd "$RUNNER_TEMP" && cargo info "ordered-outbox@${GITHUB_REF_NAME#v}") ||
            cargo publish --locked --no-verify

  go:
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      contents: write # the tag
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - name: Tag the module
        run: |
          ref=tags/clients/go/$GITHUB_REF_NAME
          gh api --silent "repos/$GITHUB_REPOSITORY/git/ref/$ref" ||
            gh api --silent "repos/$GITHUB_REPOSITORY/git/refs" --field ref="refs/$ref" --field sha="$GITHUB_SHA"

  # Maven Central has no trusted publishing. A maintainer releases the validated upload in its portal.
  maven:
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    environment: release
    steps:
      - uses: actions/download-artifact@37930b1c2abaa49bbe596cd826c3c89aef350131 # v7.0.0
        with:
          name: clients
      - name: Sign and upload the Java packages, and wait for their validation
        env:
          MAVEN_GPG_KEY: ${{ secrets.MAVEN_GPG_KEY }}
          MAVEN_CENTRAL_TOKEN: ${{ secrets.MAVEN_CENTRAL_TOKEN }}
        run: |
          gpg --batch --import <<<"$MAVEN_GPG_KEY"
          unzip ordered-outbox-java-*.zip
          find io -name '*.jar' -o -name '*.pom' | while read -r file; do
            gpg --batch --armor --detach-sign "$file"
            for sum in md5 sha1; do "${sum}sum" <"$file" | cut -d ' ' -f 1 >"$file.$sum"; done
          done
          zip --recurse-paths bundle.zip io
          portal() {
            curl --silent --show-error --fail-with-body --request POST --header @- "${@:2}" \
              "https://central.sonatype.com/api/v1/publisher/$1" <<<"Authorization: Bearer $MAVEN_CENTRAL_TOKEN"
          }
          id=$(portal upload --form bundle=@bundle.zip) || { echo "$id"; exit 1; }
          while sleep 15; do
            portal "status?id=$id" >status.json || { cat status.json; exit 1; }
            case $(jq --raw-output .deploymentState status.json) in
              PENDING | VALIDATING) ;;
              VALIDATED | PUBLISHING | PUBLISHED) exit ;;
              *)
                jq . status.json
                echo "::error::Maven Central rejected the upload $id: correct the errors above, and run this job again."
                exit 1
                ;;
            esac
          done
