package platform

import (
	"bytes"
	"compress/gzip"
	"io"
	"os"
	"slices"
	"strings"
)

// Cgroups says what libvirt does with the CPU weight of a guest on a host.
type Cgroups string

// The zero value stands for cgroup v2, and for a host that does not tell.
const (
	CgroupsV1         Cgroups = "v1"     // it applies the weight, whose default is CgroupsV1Weight
	CgroupsAbsent     Cgroups = "absent" // it ignores the weight
	CgroupsWithoutCPU Cgroups = "no-cpu" // it refuses to start the guest
)

// CgroupsV1Weight is the weight of a guest without one, with cgroup v1.
const CgroupsV1Weight = 1024

// ReadCgroups examines the host whose file system begins at root.
func ReadCgroups(root string) Cgroups {
	if _, err := os.Stat(root + "/sys/fs/cgroup/cpu/cpu.shares"); err == nil {
		return CgroupsV1
	}
	text, err := os.ReadFile(root + "/sys/fs/cgroup/cgroup.controllers")
	controllers := strings.Fields(string(text))
	switch {
	case err != nil, slices.Contains(controllers, "cpu"):
		return ""
	case len(controllers) == 0:
		return CgroupsAbsent
	}
	return CgroupsWithoutCPU
}

// MissingForShaping returns the kernel options without which libvirt refuses to start a guest that has a network limit. It returns
// none if the configuration of the kernel is unknown.
func MissingForShaping(root string) (missing []string) {
	config, err := kernelConfig(root)
	if err != nil {
		return nil
	}
	for _, option := range []string{"NET_SCH_HTB", "NET_SCH_SFQ", "NET_SCH_INGRESS", "NET_CLS_FW", "NET_CLS_U32", "NET_ACT_POLICE"} {
		if !bytes.Contains(config, []byte("\nCONFIG_"+option+"=")) {
			missing = append(missing, "CONFIG_"+option)
		}
	}
	return missing
}

func kernelConfig(root string) ([]byte, error) {
	if packed, err := os.ReadFile(root + "/proc/config.gz"); err == nil {
		config, err := gzip.NewReader(bytes.NewReader(packed))
		if err != nil {
			return nil, err
		}
		return io.ReadAll(config)
	}
	release, err := os.ReadFile(root + "/proc/sys/kernel/osrelease")
	if err != nil {
		return nil, err
	}
	return os.ReadFile(root + "/boot/config-" + strings.TrimSpace(string(release))) //nolint:gosec // the kernel has named its release
}
