package storage

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// The target in an outdated definition may be the guest's current disk on another host.
func TestRemedyNeverDetachesAnotherVolume(t *testing.T) {
	v := Volume{
		Volume: model.Volume{VG: "vg", LV: "old"},
		Uses:   []api.VolumeUse{{Guest: "web1", Host: "kvm-a", Target: "vda", Part: api.PartDisk}},
	}
	assert.Contains(t, detach(v), "'virtlvm guest detach web1 vg/old --persistent'")

	for _, tag := range []string{model.TagFrozen, model.TagSuperseded} {
		v.Tags = []string{tag}
		assert.Contains(t, detach(v), "'virtlvm snapshot repair web1'", tag)
		assert.NotContains(t, detach(v), "detach", tag)
	}
}

func TestPreviousVolumeThatIsAttachedReadOnlyIsDetached(t *testing.T) {
	v := Volume{
		Volume: model.Volume{VG: "vg", LV: "old", Tags: []string{model.TagSuperseded}},
		Uses:   []api.VolumeUse{{Guest: "web1", Host: "kvm-a", Target: "vdc", Part: api.PartDisk, Role: string(model.RoleReadOnly)}},
	}
	assert.Contains(t, detach(v), "'virtlvm guest detach web1 vg/old --persistent'")
}
