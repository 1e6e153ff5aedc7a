# The Nix flake for ollie @VERSION@: "nix run" in its directory runs ollie.
{
  description = "@DESCRIPTION@";

  inputs.nixpkgs.url = "github:NixOS/nixpkgs/nixpkgs-unstable";

  outputs = { self, nixpkgs }:
    let
      # Nixpkgs 26.11 has no packages for Macs with an Intel CPU.
      archives = {
        x86_64-linux = { name = "ollie-x86_64-unknown-linux-gnu"; sha256 = "@ollie-x86_64-unknown-linux-gnu.tar.gz@"; };
        aarch64-linux = { name = "ollie-aarch64-unknown-linux-gnu"; sha256 = "@ollie-aarch64-unknown-linux-gnu.tar.gz@"; };
        aarch64-darwin = { name = "ollie-aarch64-apple-darwin"; sha256 = "@ollie-aarch64-apple-darwin.tar.gz@"; };
      };
      package = system: { name, sha256 }:
        let
          pkgs = nixpkgs.legacyPackages.${system};
          inherit (pkgs.stdenv.hostPlatform) isLinux;
        in
        pkgs.stdenv.mkDerivation {
          pname = "ollie";
          version = "@VERSION@";
          src = pkgs.fetchurl {
            url = "@REPOSITORY@/releases/download/v@VERSION@/${name}.tar.gz";
            inherit sha256;
          };
          nativeBuildInputs = [ pkgs.installShellFiles ] ++ pkgs.lib.optional isLinux pkgs.patchelf;
          # The executable contains the program as data, which strip may remove.
          dontStrip = true;
          dontPatchELF = true;
          installPhase = ''
            install -D ollie $out/bin/ollie
            install -D -m 644 -t $out/share/licenses/ollie LICENSE THIRD_PARTY_NOTICES
            installManPage ollie.1
            installShellCompletion completions/ollie.bash completions/ollie.fish --zsh completions/_ollie
          '' + pkgs.lib.optionalString isLinux ''
            patchelf --set-interpreter ${pkgs.stdenv.cc.bintools.dynamicLinker} \
              --set-rpath ${pkgs.lib.makeLibraryPath [ pkgs.stdenv.cc.cc.lib ]} $out/bin/ollie
          '';
          doInstallCheck = true;
          installCheckPhase = "$out/bin/ollie --version";
          meta.mainProgram = "ollie";
        };
    in
    {
      packages = builtins.mapAttrs
        (system: archive: rec {
          default = ollie;
          # "nix profile" names an installed package after its attribute.
          ollie = package system archive;
        })
        archives;
    };
}
