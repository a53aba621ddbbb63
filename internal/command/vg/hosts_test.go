package vg

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/san/lun"
)

// 'multipath -f' accepts a WWID, also with user_friendly_names, but no link in /dev/disk/by-id.
func TestUnmapAdviceNamesMapsByWWID(t *testing.T) {
	single := lun.Device{WWID: "3601"}
	assert.Empty(t, unmapAdvice(single))
	assert.Equal(t, " after you have run 'multipath -w 3600; multipath -f 3600' on every host",
		unmapAdvice(single, lun.Device{WWID: "3600", Multipath: true}))
}
