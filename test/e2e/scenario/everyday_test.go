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

func TestEveryday(t *testing.T) {
	run(t, scenario{"quick_reference", quickReference, true})
}

var typedCommand = regexp.MustCompile(`(?m)^# (virtlvm .*)$`)

// quickReference types the commands of docs/quick-reference.md into a terminal, and logs the transcript.
func quickReference(e *env) {
	page, err := os.ReadFile("../../docs/quick-reference.md")
	require.NoError(e, err)
	require.NoError(e, e.c.MakeSecond(e.ctx))
	share := e.nfsShare(e.b, e.hosts...)
	for _, h := range e.hosts {
		e.must(h, "ln -s "+share+" /mnt/backup")
		defer e.must(h, "rm /mnt/backup")
	}
	defer e.removeGuests("test1")
	defer e.removeGuests("web")
	e.must(e.a, "qemu-img create -q -f qcow2 /root/debian.qcow2 256M && qemu-io -c 'write -P 7 1M 16M' /root/debian.qcow2")

	printed := map[string]string{}
	for _, match := range typedCommand.FindAllStringSubmatch(string(page), -1) {
		output := e.step(e.a, "echo y | script -qec "+cluster.Quote("stty cols 120 -echo; "+match[1])+" /dev/null")
		printed[match[1]] = strings.ReplaceAll(output, "\r", "")
	}
	assert.Regexp(e, `web1 +running.* on .* web .*\nweb2 +running`, printed["virtlvm list"])
	assert.Contains(e, printed["virtlvm snapshot list"], "failed-upgrade")
	assert.Contains(e, printed["virtlvm volume prune"], "freed")
	assert.Equal(e, "web1", e.must(e.b, "virtlvm list --names --state running --on kvm-b"))
	assert.Contains(e, e.must(e.b, "virtlvm volume prune"), "no leftovers")
	for _, disk := range []string{"web2:vda", "test1:vda"} {
		e.must(e.a, "virtlvm volume export "+disk+" /root/disk.qcow2 && qemu-io -c 'read -P 7 1M 16M' /root/disk.qcow2 && rm /root/disk.qcow2")
	}
	e.step(e.a, "virtlvm guest stop --all --force && virtlvm guest delete web1 web2 test1")
	assert.NotRegexp(e, "web|test1", e.must(e.a, "lvs --noheadings -o lv_name"))
}
