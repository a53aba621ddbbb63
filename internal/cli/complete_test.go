package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// inShell runs a shell in a directory with the file a.toml and returns its output.
func inShell(t *testing.T, shell string, args ...string) string {
	t.Helper()
	scripts, err := filepath.Abs("../../packaging/completion")
	require.NoError(t, err)
	cmd := exec.CommandContext(t.Context(), shell, args...)
	cmd.Dir = t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(cmd.Dir, "a.toml"), nil, 0o600))
	cmd.Env = append(os.Environ(), "SCRIPTS="+scripts, "LC_ALL=C", "TERM=dumb", "HOME="+cmd.Dir)
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	assert.NoFileExists(t, filepath.Join(cmd.Dir, "file"), "a guest's name must not be evaluated")
	return string(out)
}

func TestBashCompletion(t *testing.T) {
	newFakeCluster(t)
	const script = `source "$SCRIPTS/virtlvm.bash"; COMP_WORDS=(virtlvm "$@"); COMP_CWORD=$#; _virtlvm; IFS='|'; printf %s "${COMPREPLY[*]-}"`
	for typed, want := range map[string]string{
		"vol":                           "volume",
		"help guest m":                  "migrate|move",
		"--host = root @ kvm-b : 22 co": "command|config",
		"--host ":                       "kvm-a|kvm-b",
		"status --host =":               "kvm-a|kvm-b",
		"guest migrate w":               "web",
		"guest migrate web ":            "kvm-a|kvm-b",
		"guest migrate web --to":        "--to-host",
		"guest attach vm1 --live vg/":   "vg/data|vg/my-disk",
		"lock transfer vg/a /dev/vg/d":  "/dev/vg/data",
		"lock transfer --to k":          "kvm-a|kvm-b",
		"volume move vg/a --to-vg ":     "vg",
		"volume create vg/a --format q": "qcow2",
		"activate vg/d":                 "vg/data",
		"activate vg/data ":             "",
		"command watch ":                "7",
		"commands --state f":            "failed",
		"hooks --guest = v":             "vm1",
		`hooks --guest \$`:              `\$\(touch\ file\)\ x`,
		"hooks --limit ":                "",
		"config check a":                "a.toml",
		"--socket = a":                  "a.toml",
		"--socket missing host show ":   "",
		"volume resize vm1 : v":         "vda",
		"snapshot revert vm1 b":         "before",
		"guest stop --tag w":            "web",
		"guest create new --image a":    "a.toml",
		"bogus ":                        "",
	} {
		assert.Equal(t, want, inShell(t, "bash", append([]string{"--norc", "-uc", script, "bash"}, strings.Split(typed, " ")...)...), typed)
	}
}

// zshSession types and completes each argument in an interactive zsh. Ctrl-X records and clears the line.
const zshSession = `
zmodload zsh/zpty
zpty z zsh -fi
zpty -w z 'PS1=; fpath=($SCRIPTS $fpath); autoload -Uz compinit; compinit -u -D'
zpty -w z 'note() { print -r -- "$BUFFER" >>lines; BUFFER=; }; zle -N note; bindkey "^X" note; echo >lines'
wait_for() { repeat 1200; do (( $(wc -l <lines) >= $1 )) && return; sleep 0.05; done; exit 1; } 2>/dev/null
wait_for 1
count=1
for line in $argv; do
	zpty -nw z "virtlvm $line"$'\t\C-X'
	wait_for $((++count))
done
sed '1d; s/^virtlvm //; s/ $//' lines`

func TestZshCompletion(t *testing.T) {
	if _, err := exec.LookPath("zsh"); err != nil {
		t.Skip("zsh is not installed")
	}
	newFakeCluster(t)
	assert.Equal(t, "hooks\nvolume list vg\nactivate --shared\nhooks --guest=vm1\nhost show kvm-\nconfig check a.toml\n",
		inShell(t, "zsh", "-fc", zshSession, "zsh", "hoo", "volume list ", "activate --sh", "hooks --guest=v", "host show k", "config check a"))
}
