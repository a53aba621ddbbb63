package lun

import (
	"cmp"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"virtlvm/internal/api"
)

// NVMeLive is the state of a working NVMe path.
const NVMeLive = "live"

// NVMePaths returns the paths of a namespace with the kernel's native multipath, and nil for any other device. They are
// hidden devices below the controllers of its subsystem.
func NVMePaths(sysfs fs.FS, device string, size int64) (paths []api.LUNPath) {
	var subsystem, namespace int
	if _, err := fmt.Sscanf(path.Base(device), "nvme%dn%d", &subsystem, &namespace); err != nil {
		return nil
	}
	read := func(name string) string {
		text, _ := fs.ReadFile(sysfs, name) //nolint:errcheck // ana_state is optional
		return strings.TrimSpace(string(text))
	}
	dirs, _ := fs.Glob(sysfs, fmt.Sprintf("block/nvme%dn%d/device/nvme*/nvme%[1]dc*n%[2]d", subsystem, namespace)) // the pattern is valid
	for _, dir := range dirs {
		state := cmp.Or(read(path.Dir(dir)+"/state"), api.Unknown)
		if access := read(dir + "/ana_state"); state == NVMeLive && access != "" && !strings.HasSuffix(access, "optimized") {
			state = access
		}
		paths = append(paths, api.LUNPath{Device: path.Base(dir), State: state, Size: size})
	}
	return paths
}
