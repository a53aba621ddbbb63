package rpc

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/apparmor"
	"virtlvm/internal/libvirt/domain"
)

func TestAccessOfADisk(t *testing.T) {
	dom := &domain.Domain{Disks: []domain.Disk{
		{
			Target: "vda", Role: model.RoleWritable, Source: domain.Source{Path: "/top"}, Backing: []domain.Source{{Path: "/base"}},
			Mirror: &domain.Source{Path: "/copy"}, MirrorBacking: []domain.Source{{Path: "/base-copy"}},
		},
		{Target: "vdb", Role: model.RoleWritable, Source: domain.Source{Path: "/other"}, Backing: []domain.Source{{Path: "/template"}}},
	}}
	assert.Equal(t, map[string]apparmor.Access{
		"/top": apparmor.Write, "/base": apparmor.Read, "/copy": apparmor.Write, "/base-copy": apparmor.Read, "/old": apparmor.None, "/template": apparmor.Read,
	}, accessOf(dom, "vda", map[string]apparmor.Access{"/old": apparmor.Write, "/template": apparmor.Read}))
}
