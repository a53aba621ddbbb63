package move

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// virsh would delete TPM state that the guest has gained since the plan.
func TestColdMoveDoesNotStartWithAnUnreadableDefinition(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	w := r.MustAsk(r.A, api.KindGuestMove, coldMove)
	rig.WithGuestState(r)

	r.Unreadable.Store(true)
	w.Tries(1)
	r.Unreadable.Store(false)

	w.EndsAs(command.NotDone)
	r.HasGuest(r.A)
}

// A guest may have NVRAM at libvirt's default path although its definition does not name it.
func TestColdMoveRefusesAnUnreadableNVRAMDirectory(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	dir := r.A.Dir + filepath.Dir(rig.ColdNVRAM)
	require.NoError(t, os.MkdirAll(filepath.Dir(dir), 0o700))
	require.NoError(t, os.Symlink(filepath.Base(dir), dir))

	_, err := r.Ask(r.A, api.KindGuestMove, coldMove)
	assert.ErrorContains(t, err, "vm1_VARS.fd")
}
