package placement

import (
	"fmt"
	"os"
	"strings"

	"virtlvm/internal/libvirt/domain"
)

// Memory is that of a host, in bytes. Free and FreeHuge are what a new guest can use of normal memory and of huge pages of
// the default size.
type Memory struct {
	Total    int64 `json:"total"`
	Free     int64 `json:"free"`
	FreeHuge int64 `json:"free_huge"`
	// TotalHuge is the pool of huge pages of the default size, and HugePools those of all sizes. Total includes them.
	TotalHuge int64 `json:"total_huge,omitempty"`
	HugePools int64 `json:"huge_pools,omitempty"`
}

// Memory returns that of this host.
func (l Local) Memory() (Memory, error) { return ReadMemory(l.Host.Resolver.Root) }

// ReadMemory reads proc_meminfo(5) below a root directory.
func ReadMemory(root string) (Memory, error) {
	text, err := os.ReadFile(root + "/proc/meminfo")
	if err != nil {
		return Memory{}, fmt.Errorf("cannot determine the available memory: %w", err)
	}
	values := map[string]int64{}
	for line := range strings.Lines(string(text)) {
		var name string
		var n int64
		if _, err := fmt.Sscan(line, &name, &n); err == nil {
			values[name] = n
		}
	}
	return Memory{
		Total: values["MemTotal:"] << 10, Free: values["MemAvailable:"] << 10,
		FreeHuge:  (values["HugePages_Free:"] - values["HugePages_Rsvd:"]) * values["Hugepagesize:"] << 10,
		TotalHuge: values["HugePages_Total:"] * values["Hugepagesize:"] << 10, HugePools: values["Hugetlb:"] << 10,
	}, nil
}

// RequiredMemory returns the bytes that a guest has at boot, and whether they are huge pages of the default size. It
// returns 0 for pages of an explicit size, which meminfo may not count.
func RequiredMemory(definition []byte) (size int64, huge bool, err error) {
	o, err := domain.ReadOutline(definition)
	if err != nil || o.SizedPages {
		return 0, false, err
	}
	return o.Memory, o.HugePages, nil
}
