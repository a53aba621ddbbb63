package lun

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"virtlvm/internal/base/run"
)

// Dell PowerFlex volumes are disks of the driver scini. sysfs has no identifier for them, but the udev rule of Dell's
// client creates the link /dev/disk/by-id/emc-vol-SYSTEM-VOLUME.
const (
	powerFlexDriver = "scini"
	powerFlexMinors = 16
	powerFlexPrefix = "emc-vol-"
)

// powerFlexWWID returns the name of the link to a disk, or "". Of several links one is stale, so none counts.
func (h Host) powerFlexWWID(d blockDevice) string {
	var names []string
	links, _ := filepath.Glob(filepath.Join(h.Root, "/dev/disk/by-id", powerFlexPrefix+"*")) // the pattern is valid
	for _, link := range links {
		if target, err := os.Readlink(link); err == nil && filepath.Base(target) == filepath.Base(d.Kernel) {
			names = append(names, filepath.Base(link))
		}
	}
	if len(names) != 1 {
		return ""
	}
	return names[0]
}

func isPowerFlex(wwid string) bool { return strings.HasPrefix(wwid, powerFlexPrefix) }

// powerFlexTools returns the directory of drv_cfg, or "" if Dell's client is not installed.
func (h Host) powerFlexTools() string {
	for _, dir := range []string{"/opt/emc/scaleio/sdc/bin", "/bin/emc/scaleio"} {
		dir = filepath.Join(h.Root, dir)
		if _, err := os.Stat(filepath.Join(dir, "drv_cfg")); err == nil {
			return dir
		}
	}
	return ""
}

// rescanPowerFlex makes the driver ask for new volumes and sizes, if drv_cfg is installed.
func (h Host) rescanPowerFlex(ctx context.Context) error {
	dir := h.powerFlexTools()
	if dir == "" {
		return nil
	}
	_, err := h.outputOf(ctx, run.Cmd{Name: "drv_cfg", Args: []string{"--rescan"}, InstalledIn: dir, Timeout: scanTimeout})
	return err
}
