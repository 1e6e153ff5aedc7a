# A stand-in for Nixpkgs, made from the programs of this machine. It has only what tools/release/templates/flake.nix uses.
{
  outputs = { self }:
    let
      # Nixpkgs 26.11 has no packages for x86_64-darwin.
      systems = [ "x86_64-linux" "aarch64-linux" "aarch64-darwin" ];
      packagesFor = system: {
        fetchurl = { url, sha256 }: import <nix/fetchurl.nix> { inherit url sha256; };
        installShellFiles = null;
        patchelf = null;
        lib = {
          optional = condition: value: if condition then [ value ] else [ ];
          optionalString = condition: text: if condition then text else "";
          makeLibraryPath = builtins.concatStringsSep ":";
        };
        stdenv = {
          hostPlatform.isLinux = builtins.match ".*-linux" system != null;
          cc = { bintools.dynamicLinker = "$out/loader"; cc.lib = "/usr/lib"; };
          mkDerivation = { pname, version, src, installPhase, installCheckPhase, meta, ... }: derivation {
            name = "${pname}-${version}";
            inherit system src installPhase installCheckPhase;
            builder = "/bin/bash";
            args = [ "-euo" "pipefail" ./build.sh ];
            PATH = builtins.getEnv "PATH";
          } // { inherit meta; };
        };
      };
    in
    {
      legacyPackages = builtins.listToAttrs (map (name: { inherit name; value = packagesFor name; }) systems);
    };
}
