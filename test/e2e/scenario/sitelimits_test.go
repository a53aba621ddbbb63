//go:build e2e

package scenario

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestRegressionOfSites(t *testing.T) {
	nothing.run(t, scenario{"restore_within_limits", restoreWithinLimits, true})
}

// restoreWithinLimits restores from a remote that only one host has, to a volume group with room for one guest.
func restoreWithinLimits(e *env) {
	defer e.must(e.a, `for g in major minor; do virtlvm guest delete $g --yes; done; lvremove -qy vg_san/filler
virtlvm backup remote accept /srv/limits/far --undo; rm -r /srv/limits`)
	e.step(e.a, `set -e; install -d -m 755 /srv/limits /srv/limits/share; cd /srv/limits; yes | head -c 64M >disk.raw
for g in major minor; do virtlvm guest create $g --image disk.raw --vg vg_san --memory 64M --network none; done
virtlvm ha enable major --priority 10
for g in major minor; do
	virtlvm backup create $g --to-dir $PWD/share; virtlvm backup copy $g --dir $PWD/share --remote $PWD/far
done
for g in major minor; do virtlvm guest delete $g --yes; done
free=$(vgs --noheadings --units m --nosuffix -o vg_free vg_san); lvcreate -qy -an -Zn -L $((${free%.*} - 112))M -n filler vg_san`)
	assert.Regexp(e, `(?s)kvm-b restores no guest.*guests restored: 1.*missing: minor`,
		e.step(e.a, "! virtlvm cluster restore --from /srv/limits/far --guests major,minor 2>&1"))
}
