package hosts

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestOldTemplateBecomesALeftoverWithItsLastGuest(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, fleet *rig.Fleet) {
		f := ruled{fleet}
		refresh := func(fill byte) string {
			file := filepath.Join(f.Dir, "debian.raw")
			require.NoError(t, os.WriteFile(file, bytes.Repeat([]byte{fill}, rig.Size), 0o600))
			output := f.ok("volume import " + file + " vg_san/debian --template --replace")
			return regexp.MustCompile(`vg_san/debian[\w-]*`).FindString(output)
		}
		const linked = " --image vg_san/debian --linked --memory 48M --network none"
		refresh(1)
		f.ok("guest create old" + linked)
		f.ok("snapshot create old before")
		f.ok("backup create old --to-dir " + f.Dir)
		unused := refresh(2)
		current := refresh(3)
		f.ok("guest create new" + linked)

		assert.Regexp(t, current+` current .* new vg_san/debian `+unused+` leftover .* vg_san/debian replaced .* old$`,
			f.ok("volume list --templates"))
		assert.Contains(t, f.ok("guest show old"), "template: vg_san/debian for vda (new guests get a later image)")
		assert.Contains(t, f.ok("guest show new"), "template: vg_san/debian for vda, in "+current)
		pruned := f.ok("volume prune")
		assert.Contains(t, pruned, "by deleting "+unused)
		assert.NotContains(t, pruned, "kept")
		f.ok("snapshot revert old before")
		f.ok("guest start old")

		f.ok("guest stop old --force")
		f.ok("guest delete old")
		assert.Contains(t, f.ok("volume list --templates"), "vg_san/debian leftover")
		assert.Contains(t, f.ok("volume prune"), "by deleting vg_san/debian ")

		f.ok("backup restore old --from-dir " + f.Dir + " --to-vg vg_san")
		assert.NotContains(t, f.ok("guest show old"), "template:", "a backup has the data of the template too")
		f.ok("guest start old")

		f.ok("vg evacuate vg_san --to-vg vg_two")
		f.ok("guest create third --image vg_two/debian --linked --memory 48M --network none")
		assert.Contains(t, f.ok("guest show third"), "template: vg_two/debian for vda, in vg_two/"+filepath.Base(current))
	})
}
