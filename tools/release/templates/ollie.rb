# The formula of Homebrew for ollie @VERSION@, for a tap. Homebrew reads the version from the URL.
class Ollie < Formula
  desc "@DESCRIPTION@"
  homepage "@REPOSITORY@"
  license "@LICENSE@"

  on_macos do
    on_arm do
      url "@REPOSITORY@/releases/download/v@VERSION@/ollie-aarch64-apple-darwin.tar.gz"
      sha256 "@ollie-aarch64-apple-darwin.tar.gz@"
    end
    on_intel do
      url "@REPOSITORY@/releases/download/v@VERSION@/ollie-x86_64-apple-darwin.tar.gz"
      sha256 "@ollie-x86_64-apple-darwin.tar.gz@"
    end
  end

  on_linux do
    on_arm do
      url "@REPOSITORY@/releases/download/v@VERSION@/ollie-aarch64-unknown-linux-gnu.tar.gz"
      sha256 "@ollie-aarch64-unknown-linux-gnu.tar.gz@"
    end
    on_intel do
      url "@REPOSITORY@/releases/download/v@VERSION@/ollie-x86_64-unknown-linux-gnu.tar.gz"
      sha256 "@ollie-x86_64-unknown-linux-gnu.tar.gz@"
    end
  end

  def install
    bin.install "ollie"
    prefix.install "THIRD_PARTY_NOTICES"
    man1.install "ollie.1"
    bash_completion.install "completions/ollie.bash" => "ollie"
    fish_completion.install "completions/ollie.fish"
    zsh_completion.install "completions/_ollie"
  end

  test do
    system bin/"ollie", "pub", "--data", "red", testpath/"bus", "color"
    assert_equal "color red\n", shell_output("#{bin}/ollie sub --format text #{testpath}/bus")
  end
end
