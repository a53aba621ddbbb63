package vgread

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"virtlvm/internal/san/lvm"
)

func (h *host) names() []string { return slices.Sorted(maps.Keys(h.versions())) }

func TestBindingIsRenewed(t *testing.T) {
	write := func(name string) func(*host) {
		return func(h *host) {
			path := filepath.Join(h.Root, "etc/lvm", name)
			require.NoError(h.t, os.MkdirAll(filepath.Dir(path), 0o700))
			require.NoError(h.t, os.WriteFile(path, nil, 0o600))
		}
	}
	for name, cause := range map[string]func(*host){
		"on request":    func(h *host) { h.Rebind() },
		"with age":      func(*host) { time.Sleep(bindingLife) },
		"lvm.conf":      write("lvm.conf"),
		"lvmlocal.conf": write("lvmlocal.conf"),
		"devices file":  write("devices/other.devices"),
	} {
		t.Run(name, func(t *testing.T) {
			onHost(t, func(t *testing.T, h *host) {
				before := h.version("vg")
				h.devices["/dev/mapper/mpatha"] = h.devices["/dev/a"]
				h.pvs[0].Device = "/dev/mapper/mpatha"
				assert.Equal(t, before, h.version("vg"))

				cause(h)
				m := h.metadata("vg")
				assert.NotEqual(t, before, m.Version)
				assert.Equal(t, "/dev/mapper/mpatha(1)", m.Volumes[0].Segments[0].Devices)
				assert.Equal(t, 2, h.runs)
			})
		})
	}
}

func TestChangesByAnotherHostAreNoticedAtOnce(t *testing.T) {
	onHost(t, func(t *testing.T, h *host) {
		h.devices["/dev/c"] = make([]byte, areaStart+areaSize)
		h.setVG("", "c")
		assert.Equal(t, []string{"vg"}, h.names())

		h.commit("", "c") // pvcreate
		assert.Equal(t, []string{"vg"}, h.names())
		assert.Equal(t, 1, h.runs)

		h.setVG("vg", "c")
		h.commit(vgText("vg", 2, "abc"), "a", "b", "c")
		assert.Equal(t, 3, h.metadata("vg").VG.PVs, "vgextend")

		h.setVG("", "b")
		h.commit(vgText("vg", 3, "ac"), "a", "c")
		h.commit("", "b")
		assert.Equal(t, 2, h.metadata("vg").VG.PVs, "vgreduce")

		h.setVG("new", "b")
		h.commit(vgText("new", 1, "b"), "b")
		assert.Equal(t, []string{"new", "vg"}, h.names(), "vgcreate")

		h.setVG("renamed", "b")
		h.commit(vgText("renamed", 2, "b"), "b")
		assert.Equal(t, []string{"renamed", "vg"}, h.names(), "vgrename")
		assert.Empty(t, h.version("new"))

		h.setVG("", "b")
		h.commit("", "b")
		assert.Equal(t, []string{"vg"}, h.names(), "vgremove")

		h.setVG("other", "c")
		h.commit(vgText("vg", 4, "a"), "a")
		h.commit(vgText("other", 1, "c"), "c")
		assert.Equal(t, []string{"other", "vg"}, h.names(), "vgsplit")
	})
}

func TestUnknownNameAsksLVMOnce(t *testing.T) {
	onHost(t, func(t *testing.T, h *host) {
		h.version("vg")
		h.setVG("new", "c")
		h.commit(vgText("new", 1, "c"), "c")
		assert.NotEmpty(t, h.version("new"))

		for range 3 {
			assert.Empty(t, h.version("absent"))
		}
		assert.Equal(t, 3, h.runs)
	})
}

func TestOddOutsidersDoNotForceLVS(t *testing.T) {
	onHost(t, func(t *testing.T, h *host) {
		h.setVG("", "c", "d", "e", "f", "g", "h")
		h.broken["/dev/c"] = unix.ENOMEDIUM
		h.commit(vgText("outdated", 1, "d"), "d")
		for range 3 {
			assert.Equal(t, []string{"vg"}, h.names())
			time.Sleep(faultyBindingLife)
		}
		assert.Equal(t, 2, h.runs)

		clear(h.broken)
		h.setVG("new", "c")
		h.commit(vgText("new", 1, "c"), "c")
		assert.Equal(t, []string{"new", "vg"}, h.names())

		h.broken["/dev/e"] = unix.EMFILE
		_, err := h.Versions(t.Context())
		assert.ErrorIs(t, err, ErrUnusual, "LVM may find a VG there")
	})
}

func TestVolumesAreNeverOpened(t *testing.T) {
	onHost(t, func(t *testing.T, h *host) {
		h.pvs = append(h.pvs, lvm.Accepted{Device: "/dev/vg/one"}, lvm.Accepted{Device: "/dev/mapper/vg-two", PV: "x", VG: "nested"})
		versions := h.versions()
		assert.NotEmpty(t, versions["vg"])
		assert.Contains(t, versions, "nested")
		for _, read := range h.reads {
			assert.NotContains(t, read, "vg")
		}
	})
}

func TestWarningOfPVSLeavesEverythingToLVM(t *testing.T) {
	onHost(t, func(t *testing.T, h *host) {
		h.warning = "  WARNING: Not using device /dev/z for PV a.\n"
		assert.Empty(t, h.version("vg"))
		_, err := h.Versions(t.Context())
		assert.ErrorIs(t, err, ErrUnusual)
		assert.Equal(t, 1, h.runs)

		h.warning = ""
		time.Sleep(faultyBindingLife)
		assert.NotEmpty(t, h.version("vg"))
	})
}
