package api

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestAdvise(t *testing.T) {
	for want, got := range map[string]Remedy{
		`'virtlvm guest stop web1 --force'`:                 Advise("virtlvm guest stop %s --force", "web1"),
		`'virtlvm guest stop "db test" --force'`:            Advise("virtlvm guest stop %s --force", "db test"),
		`'virtlvm guest stop "web*"'`:                       Advise("virtlvm guest stop %s", "web*"),
		`'virtlvm guest stop a "b c"'`:                      Advise("virtlvm guest stop %s", []string{"a", "b c"}),
		`'virtlvm guest stop a'`:                            Advise("virtlvm guest stop %s %s", "a", Literal("")),
		`'virtlvm guest stop --force -- -x'`:                Advise("virtlvm guest stop %s %s", "-x", Literal("--force")),
		`'virtlvm snapshot revert a --keep-as -y -- -x'`:    Advise("virtlvm snapshot revert %s %s --keep-as %s", "a", "-x", "-y"),
		`'virtlvm volume flatten "a b:vda"'`:                Advise("virtlvm volume flatten %s:%s", "a b", "vda"),
		`'virtlvm guest set --apart "a b" -- -x'`:           Advise("virtlvm guest set %s %s", "-x", Options{"--apart", "a b"}),
		`'rm "a;b"; rm c'`:                                  Advise("rm %s; rm %s", "a;b", "c"),
		`'virtlvm command show 7'`:                          Advise("virtlvm command show %d", 7),
		`'virtlvm guest set a --together ""'`:               Advise("virtlvm guest set %s --together %s", "a", ""),
		`'virtlvm guest show 100%d'`:                        Advise("virtlvm guest show %s", "100%d"),
		`'ssh kvm-b lvchange -an vg/lv'`:                    AdviseOn("kvm-b", "lvchange -an %s", "vg/lv"),
		`'ssh -t kvm-b virsh edit web1'`:                    AdviseOn("kvm-b", "virsh edit %s", "web1"),
		`'ssh kvm-b "virsh managedsave-remove \"db old\""'`: AdviseOn("kvm-b", "virsh managedsave-remove %s", "db old"),
	} {
		assert.Equal(t, want, got.String())
	}
}

func TestShellPassesAdvisedNamesUnchanged(t *testing.T) {
	// Like the real ssh, this one joins its arguments for another shell.
	const setUp = "set -o history -o histexpand\nssh() { shift; bash -c \"$*\"; }\n"
	names := []string{
		"", "a b", "$(echo x)", "`echo x`", "a;b", "it's", `"`, `a\`, "a!b", "*", "[a]", "{a,b}", "~", "#", "a\nb", "a\u00a0b'", "\xff", "ü",
	}
	for _, name := range names {
		for _, line := range []string{
			CommandLine("printf %s %s", "<%s>", name),
			CommandLineOn("kvm-b", "printf %s %s", "<%s>", name),
		} {
			shell := exec.CommandContext(t.Context(), "bash")
			shell.Env = append(shell.Environ(), "HISTFILE=")
			shell.Stdin = strings.NewReader(setUp + line + "\n")
			output, err := shell.CombinedOutput()
			require.NoError(t, err, "%s: %s", line, output)
			assert.Equal(t, "<"+name+">", string(output), line)
		}
	}
}

func TestFillInQuotesOnlyInCommands(t *testing.T) {
	fields := strings.NewReplacer("{guest}", "a {host}", "{host}", "kvm-b")
	assert.Equal(t, `check a {host}'s log, then run 'virtlvm guest stop "a {host}"' or 'ssh kvm-b lvs' on kvm-b`,
		FillIn("check {guest}'s log, then run 'virtlvm guest stop {guest}' or 'ssh {host} lvs' on {host}", fields).Message)
}
