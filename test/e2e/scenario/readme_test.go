//go:build e2e

package scenario

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

func TestReadme(t *testing.T) {
	inOrder(t, []scenario{{name: "stock_configuration", run: restoreStock}, {name: "commands", run: readme}})
}

// readme runs the commands of the README, and then follows a linked guest to its restore.
func readme(e *env) {
	page, err := os.ReadFile("../../README.md")
	require.NoError(e, err)
	_, section, found := strings.Cut(string(page), "## From an empty LUN")
	require.True(e, found, "the README has no section with the set-up")
	text := strings.NewReplacer("/dev/mapper/mpatha", e.c.Profile.Device(1), "virtlvm_*", "virtlvm").Replace(section)
	blocks := regexp.MustCompile(`(?m)(^    .*\n)+`).FindAllString(text, 2)
	typed := func(h *cluster.Host, commands string) {
		e.step(h, "echo y | script -qec "+cluster.Quote("set -e\n"+commands)+" /dev/null")
	}
	share := e.nfsShare(e.b, e.hosts...)
	for _, h := range e.hosts {
		e.must(h, "ip link add br0 up type bridge && ln -s "+share+" /mnt/backup")
		install, setup, _ := strings.Cut(blocks[0], "\n")
		typed(h, install)
		require.NoError(e, h.WriteFile(e.ctx, "/etc/virtlvm/virtlvm.toml", []byte(slowLogins)))
		typed(h, setup)
	}
	e.must(e.a, cloudImageScript)
	typed(e.a, blocks[1])
	assert.Contains(e, e.step(e.b, "virtlvm guest list --cluster"), "protected")
	e.must(e.a, "virtlvm guest stop --force web1")

	template := e.fillerTemplate()
	g := e.startFiller(e.a, "linked", template+" --linked")
	end := g.during(func() { e.step(e.a, "virtlvm snapshot create linked one") })
	e.step(e.a, "virtlvm guest migrate linked --to-host kvm-b && virtlvm snapshot delete linked one")
	e.confined(e.b, "linked", template)
	e.step(e.a, "virtlvm backup create linked --to-dir /mnt/backup")
	g.stop()
	e.step(e.a, "virtlvm backup restore linked --dir /mnt/backup")
	g.contains(end)
	e.start(e.a, "linked")
	e.confined(e.a, "linked")
	e.must(e.a, "virtlvm guest stop --force linked && virtlvm backup policy delete nightly")
}
