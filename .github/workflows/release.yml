name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yml

  # The repository's Pages must have the source "GitHub Actions", and their environment must allow the tags v*.
  site:
    runs-on: ubuntu-24.04
    container: rust:1.100-bookworm
    permissions:
      contents: read
      pages: read
    outputs:
      url: ${{ steps.pages.outputs.base_url }}
    steps:
      - uses: actions/checkout@v4
      - uses: actions/configure-pages@v5
        id: pages
      - uses: mamba-org/setup-micromamba@v2
        with:
          environment-name: mdbook
          create-args: --channel conda-forge mdbook=0.5.2
          init-shell: none
      - run: |
          export PATH="$MAMBA_ROOT_PREFIX/envs/mdbook/bin:$PATH"
          cargo xtask site --source-url "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME"
        env:
          MDBOOK_OUTPUT__HTML__SITE_URL: ${{ steps.pages.outputs.base_path }}/
      - uses: actions/upload-pages-artifact@v3
        with:
          path: target/site

  build:
    needs: site
    strategy:
      matrix:
        include:
          - { architecture: x86_64, runner: ubuntu-24.04 }
          - { architecture: aarch64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    container:
      image: rust:1.100-bookworm
      options: --privileged
    steps:
      - uses: actions/checkout@v4
      - uses: azure/setup-helm@v4
      - run: cargo xtask dist --site-url "$SITE_URL"
        env:
          SITE_URL: ${{ needs.site.outputs.url }}
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.architecture }}
          path: target/dist
          if-no-files-found: error

  publish:
    needs: [test, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
      # cosign signs with the identity of this workflow, so the repository needs no key.
      id-token: write
    container:
      image: rust:1.100-bookworm
      options: --privileged
    env:
      GH_TOKEN: ${{ github.token }}
      # buildah, Helm and cosign then share one login.
      DOCKER_CONFIG: /run/registry
      REGISTRY_AUTH_FILE: /run/registry/config.json
      HELM_REGISTRY_CONFIG: /run/registry/config.json
      STORAGE_DRIVER: vfs
    steps:
      - uses: actions/checkout@v4
      - uses: azure/setup-helm@v4
      - uses: sigstore/cosign-installer@v3
      - uses: actions/download-artifact@v4
        with:
          path: target/artifacts
      - name: Take the release notes from the changelog
        run: |
          awk -v title="## [${GITHUB_REF_NAME#v}]" '/^## / { is_wanted = index($0, title) == 1; next } is_wanted' CHANGELOG.md >target/notes.md
          grep --quiet . target/notes.md || { echo "CHANGELOG.md has no section for $GITHUB_REF_NAME" >&2; exit 1; }
      - name: Push and sign the images and charts
        run: |
          apt-get update && apt-get install --yes --no-install-recommends buildah gh
          echo "$GH_TOKEN" | cosign login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
          cargo xtask publish --tag "$GITHUB_REF_NAME" --registry "ghcr.io/$GITHUB_REPOSITORY" --from target/artifacts
      - name: Create the release
        run: |
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --prerelease="$IS_PRERELEASE" \
            --notes-file target/notes.md target/publish/*
        env:
          IS_PRERELEASE: ${{ contains(github.ref_name, '-') }}

  publish-site:
    needs: [site, publish]
    runs-on: ubuntu-24.04
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ needs.site.outputs.url }}
    steps:
      - uses: actions/deploy-pages@v4
