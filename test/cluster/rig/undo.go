package rig

import (
	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// WithRestore restores vm1 in place.
func WithRestore(r *Rig) {
	s, args := r.BackupSeries()
	s.Add(r.T, 1)
	r.Completes(api.KindBackupRestore, args)
}

// RestoreIsUndone asserts that vm1 is as it was before WithRestore.
func RestoreIsUndone(r *Rig) {
	assert.Regexp(r.T, `/dev/vg_san/vm1[^-]`, r.FileOnA("etc/libvirt/qemu/vm1.xml"))
	assert.NotContains(r.T, r.Tags("vg_san/vm1"), model.TagSuperseded)
	assert.Equal(r.T, "later", r.FileOnA("vm1_VARS.fd"))
}
