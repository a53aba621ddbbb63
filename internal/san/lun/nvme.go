package lun

import (
	"cmp"
	"fmt"
	"io/fs"
	"math"
	"path"
	"strconv"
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

// NVMeFabric describes the fabric controllers that lead to a namespace.
type NVMeFabric struct {
	Controllers int
	// Queue is the longest time in seconds for which one of them queues I/O after it has lost its target; negative if unlimited.
	Queue int
}

// NVMeFabricOf returns the zero value for a device that is not attached through NVMe over Fabrics.
func NVMeFabricOf(sysfs fs.FS, device string) (f NVMeFabric) {
	var subsystem, namespace int
	if _, err := fmt.Sscanf(path.Base(device), "nvme%dn%d", &subsystem, &namespace); err != nil {
		return f
	}
	parent := fmt.Sprintf("block/nvme%dn%d/device", subsystem, namespace)
	controllers := []string{parent}                                                               // without native multipath
	paths, _ := fs.Glob(sysfs, fmt.Sprintf("%s/nvme*/nvme%dc*n%d", parent, subsystem, namespace)) // the pattern is valid
	for _, dir := range paths {
		controllers = append(controllers, path.Dir(dir))
	}
	for _, dir := range controllers {
		if _, err := fs.Stat(sysfs, dir+"/ctrl_loss_tmo"); err != nil { // PCIe has none
			continue
		}
		f.Controllers++
		f.Queue = max(f.Queue, min(readSeconds(sysfs, dir+"/ctrl_loss_tmo"), readSeconds(sysfs, dir+"/fast_io_fail_tmo")))
	}
	if f.Queue == math.MaxInt {
		f.Queue = -1
	}
	return f
}

// readSeconds reads a timeout. One that is "off" or unreadable is unlimited.
func readSeconds(sysfs fs.FS, name string) int {
	text, unread := fs.ReadFile(sysfs, name)
	seconds, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if unread != nil || err != nil {
		return math.MaxInt
	}
	return seconds
}
