package guest

import (
	"bytes"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// A block job postpones the guest's release of its record.
func TestUnregisterWithADamagedRecordDuringABlockJob(t *testing.T) {
	suite.Ordinary(t)
	r, _ := rig.NewRegistered(t)
	r.StartOn(r.A)
	r.PutFile(r.A, "/copy.img", "")
	require.NoError(t, r.A.Virt.BlockCopy(ctx, "vm1", "vda", "/copy.img", "raw"))
	r.Sync()

	damaged := r.Content(rig.VM1Record)
	copy(damaged[4096+100:], "damage")
	copy(damaged[100:], "damage")
	require.NoError(t, os.WriteFile(r.Data(rig.VM1Record), damaged, 0o600))
	r.Sync()

	assert.Contains(t, r.Completes(api.KindGuestUnregister, rig.VM1Args), "lvremove "+rig.VM1Record)
	assert.NotContains(t, r.Tags(rig.VM1Record), model.TagRegistered)
	assert.True(t, bytes.Equal(damaged, r.Content(rig.VM1Record)), "a record that stays is not erased")
}
