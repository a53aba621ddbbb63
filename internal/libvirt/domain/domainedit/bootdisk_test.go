package domainedit

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func bootAs(order int) string { return fmt.Sprintf(`<boot order="%d"/>`, order) }

func bootableCD(order int) string {
	return `<disk device="cdrom"><target dev="sda" bus="sata"/>` + bootAs(order) + `</disk>`
}

func TestAReplacedSystemDiskBoots(t *testing.T) {
	for name, c := range map[string]struct{ devices, target, children, added string }{
		"after the CD":         {bootableCD(1), "vda", "", bootAs(2)},
		"before the CD":        {bootableCD(2), "vda", "", bootAs(1)},
		"before the network":   {bootableCD(1) + "<interface>" + bootAs(3) + "</interface>", "vda", "", bootAs(2)},
		"beside a data disk":   {bootableCD(1) + diskOn("vdb", Virtio, ""), "vda", "", bootAs(2)},
		"a further data disk":  {bootableCD(1) + diskOn("vda", Virtio, ""), "vdb", "", ""},
		"another disk boots":   {diskOn("vdb", Virtio, bootAs(2)), "vda", "", ""},
		"read-only":            {bootableCD(1), "vda", "<readonly/>", ""},
		"the order is in <os>": {"", "vda", "", ""},
	} {
		got, err := BootableDisk(guestWith("pc", c.devices), diskOn(c.target, Virtio, c.children))
		require.NoError(t, err, name)
		assert.Equal(t, diskOn(c.target, Virtio, c.children+c.added), got, name)
	}
}

func TestBootsFrom(t *testing.T) {
	byDevice := guestWith("pc", bootableCD(1), diskOn("vda", Virtio, bootAs(3)), diskOn("vdb", Virtio, bootAs(2)))
	plain := guestWith("pc", diskOn("vda", Virtio, ""), diskOn("vdb", Virtio, ""))
	byType := strings.Replace(string(plain), "</os>", `<boot dev="cdrom"/><boot dev="hd"/></os>`, 1)
	for want, definition := range map[string][]byte{"vdb": byDevice, "vda": []byte(byType)} {
		for _, target := range []string{"sda", "vda", "vdb"} {
			assert.Equal(t, target == want, hardwareOf(t, nil, definition).BootsFrom(target), target)
		}
	}
}
