package placement

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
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
	// DefaultPage is the default size of huge pages.
	DefaultPage int64 `json:"default_page,omitempty"`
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
		DefaultPage: values["Hugepagesize:"] << 10,
	}, nil
}

// Pool is one kind of memory. The zero value is normal memory.
type Pool struct {
	Huge bool
	// PageSize is that of the huge pages in bytes, or 0 for the host's default.
	PageSize int64
}

// Pages are the huge pages of one size, in bytes. Both include those that the kernel may add on demand.
type Pages struct {
	Free  int64 `json:"free"`
	Total int64 `json:"total"`
}

// readPages returns the huge pages of a host with total bytes of memory, by their size. See admin-guide/mm/hugetlbpage in the
// kernel's documentation.
func readPages(root string, total int64) map[int64]Pages {
	dirs, _ := filepath.Glob(root + "/sys/kernel/mm/hugepages/hugepages-*kB") // the pattern is valid
	all := map[int64]Pages{}
	for _, dir := range dirs {
		var size int64
		if _, err := fmt.Sscanf(filepath.Base(dir), "hugepages-%dkB", &size); err != nil || size <= 0 {
			continue
		}
		size <<= 10
		count := func(name string) int64 {
			text, _ := os.ReadFile(dir + "/" + name + "_hugepages")           //nolint:errcheck // there are none then
			n, _ := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64) //nolint:errcheck // the same
			return n
		}
		onDemand := max(min(count("nr_overcommit"), total/size)-count("surplus"), 0)
		if pages := count("nr") + onDemand; pages > 0 {
			all[size] = Pages{Free: (count("free") - count("resv") + onDemand) * size, Total: pages * size}
		}
	}
	return all
}

// RequiredMemory returns the bytes that a guest has at boot, and whether they are huge pages.
func RequiredMemory(definition []byte) (size int64, huge bool, err error) {
	g, err := ResidentOf(definition)
	return g.Memory, g.Huge, err
}

// ResidentOf returns the memory that a guest has at boot, without its name and UUID. If its NUMA cells have pages of several
// sizes, only the largest part counts.
func ResidentOf(definition []byte) (Resident, error) {
	o, err := domain.ReadOutline(definition)
	if err != nil || len(o.Pages) == 0 {
		return Resident{Memory: o.Memory, Huge: o.HugePages}, err
	}
	size := slices.MaxFunc(slices.Sorted(maps.Keys(o.Pages)), func(a, b int64) int { return cmp.Compare(o.Pages[a], o.Pages[b]) })
	if size == int64(os.Getpagesize()) {
		return Resident{Memory: o.Pages[size]}, nil
	}
	return Resident{Memory: o.Pages[size], Huge: true, PageSize: size}, nil
}
