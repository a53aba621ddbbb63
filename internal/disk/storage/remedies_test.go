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
	assert.Contains(t, detach(v).Message, "'virtlvm guest detach web1 vg/old --persistent'")

	for _, tag := range []string{model.TagFrozen, model.TagSuperseded} {
		v.Tags = []string{tag}
		assert.Contains(t, detach(v).Message, "'virtlvm snapshot repair web1'", tag)
		assert.NotContains(t, detach(v).Message, "detach", tag)
	}
}

func TestPreviousVolumeThatIsAttachedReadOnlyIsDetached(t *testing.T) {
	v := Volume{
		Volume: model.Volume{VG: "vg", LV: "old", Tags: []string{model.TagSuperseded}},
		Uses:   []api.VolumeUse{{Guest: "web1", Host: "kvm-a", Target: "vdc", Part: api.PartDisk, Role: string(model.RoleReadOnly)}},
	}
	assert.Contains(t, detach(v).Message, "'virtlvm guest detach web1 vg/old --persistent'")
}

func TestProtectionIsTurnedOffOnlyForTheGuestsOwnData(t *testing.T) {
	for want, use := range map[string]api.VolumeUse{
		"'virtlvm guest set web1 --unprotect'":          {Part: api.PartDisk, Role: string(model.RoleWritable)},
		"'virtlvm guest detach web1 vg/a --persistent'": {Part: api.PartDisk, Role: string(model.RoleReadOnly)},
		"'virtlvm volume flatten web1:vda'":             {Part: api.PartBacking, Role: string(model.RoleWritable)},
	} {
		use.Guest = "web1"
		use.UUID = "1"
		use.Target = "vda"
		v := Volume{
			Volume:  model.Volume{VG: "vg", LV: "a"},
			Uses:    []api.VolumeUse{use},
			Records: func() Records { return Records{Protected: []string{"1"}} },
		}
		assert.NotEmpty(t, ofProtectedGuest(v))
		assert.Contains(t, freeFromProtectedGuest(v).Message, want)
	}
}
