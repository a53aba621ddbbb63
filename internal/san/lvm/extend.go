package lvm

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"virtlvm/internal/base/run"
)

// ExtendCmd returns the lvextend that grows volume "vg/lv" to at least size bytes, even under a shared lock. Other
// hosts keep the old size until they run RefreshCmd. Without norefresh, LVM would try to refresh them through dlm.
func ExtendCmd(name string, size int64) run.Cmd {
	const mebibyte = 1 << 20
	cmd := ResizeCmd(name, (size+mebibyte-1)/mebibyte*mebibyte, false)
	cmd.Args = append([]string{"--lockopt", "shupdate,norefresh"}, cmd.Args...)
	return cmd
}

// DeviceSize returns the size of a device in bytes, without opening it. It fails if the device has been removed or renamed.
func (l *LVM) DeviceSize(d Device) (int64, error) {
	text, err := os.ReadFile(filepath.Join(l.sysRoot, "block", d.Kernel, "size"))
	if err != nil {
		return 0, fmt.Errorf("cannot read the size of device %s: %w", d.Name, err)
	}
	if now, err := readDevice(filepath.Join(l.sysRoot, "block"), d.Kernel); err != nil || now != d {
		return 0, cmp.Or(err, fmt.Errorf("cannot read the size of device %s: it has been removed or renamed", d.Name))
	}
	sectors, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	return sectors * 512, err
}
