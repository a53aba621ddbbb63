package model

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestSwitchTagsFitLVM(t *testing.T) {
	long := "/srv/" + strings.Repeat("ä", 2000)
	for _, name := range []string{"vg/lv", "/srv/a b:c,d#41%", long} {
		s := Switch{Guest: ClusterRecord, From: NameImage(name), To: NameImage(name + "2"), Overlay: true}
		o := OutdatedImage{Guest: ClusterRecord, Disk: "vda", Image: s.From}
		v := Volume{Tags: []string{s.Tag(), o.Tag()}}
		assert.Regexp(t, `^[A-Za-z0-9_+./=:#-]{1,1000}$`, s.Tag())
		assert.NotEqual(t, s.From, s.To)
		assert.Equal(t, []Switch{s}, v.Switches())
		assert.Equal(t, []OutdatedImage{o}, v.OutdatedImages(ClusterRecord))
		assert.Equal(t, name != long, s.From.String() == name)
	}
}
