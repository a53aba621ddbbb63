package model

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestIdentitiesOfVolumes(t *testing.T) {
	tests := map[string]struct {
		tags []string
		want Disk
	}{
		"template": {[]string{TagShared}, Disk{"template", "", "vg/template"}},
		"copy":     {[]string{TagShared, TagCopyOf + "template", "virtlvm-disk=1:template::"}, Disk{"copy", "", "vg/copy"}},
		"base":     {[]string{TagLayer + "g", TagBacking + "template"}, Disk{"base", "", "vg/base"}},
		"layer":    {[]string{TagLayer + "g", TagBacking + "base"}, Disk{"base", "", "vg/base"}},
		"top":      {[]string{TagLayer + "g", TagBacking + "layer"}, Disk{"base", "", "vg/base"}},
		"clone":    {[]string{TagLayer + "h", TagBacking + "base"}, Disk{"clone", "", "vg/clone"}},
		"loop":     {[]string{TagLayer + "g", TagBacking + "loop"}, Disk{"loop", "", "vg/loop"}},
		"tagged":   {[]string{"virtlvm-disk=1:abc:none:vg/data"}, Disk{"abc", DiskIndependent, "vg/data"}},
		"kept":     {[]string{"virtlvm-disk=1:def::"}, Disk{"def", DiskIndependent, ""}},
		"later":    {[]string{"virtlvm-disk=2:abc:none:"}, Disk{"later", DiskUnknown, ""}},
	}
	disks := Disks{}
	for name, tt := range tests {
		disks[name] = Volume{ID: VolumeID{LV: name}, VG: "vg", LV: name, Tags: tt.tags}
	}
	for name, tt := range tests {
		assert.Equal(t, tt.want, disks.Of(disks[name]), name)
	}
}
