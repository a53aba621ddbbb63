package placement

import (
	"cmp"
	"encoding/xml"
	"fmt"
	"os"
	"strings"
)

// availableMemory returns the bytes of normal memory and of default-size huge pages that a new guest can use; see
// proc_meminfo(5).
func availableMemory(meminfo string) (normal, huge int64, err error) {
	text, err := os.ReadFile(meminfo)
	if err != nil {
		return 0, 0, fmt.Errorf("cannot determine the available memory: %w", err)
	}
	values := map[string]int64{}
	for line := range strings.Lines(string(text)) {
		var name string
		var n int64
		if _, err := fmt.Sscan(line, &name, &n); err == nil {
			values[name] = n
		}
	}
	return values["MemAvailable:"] << 10, (values["HugePages_Free:"] - values["HugePages_Rsvd:"]) * values["Hugepagesize:"] << 10, nil
}

// requiredMemory returns the bytes that a guest has at boot, and whether they are huge pages of the default size. It
// returns 0 for pages of an explicit size, which meminfo may not count.
func requiredMemory(definition []byte) (size int64, huge bool, err error) {
	var doc struct {
		Memory struct {
			Unit  string `xml:"unit,attr"`
			Value int64  `xml:",chardata"`
		} `xml:"memory"`
		Huge *struct {
			Pages []struct{} `xml:"page"`
		} `xml:"memoryBacking>hugepages"`
	}
	if err := xml.Unmarshal(definition, &doc); err != nil {
		return 0, false, fmt.Errorf("cannot read the guest's memory size: %w", err)
	}
	if doc.Huge != nil && len(doc.Huge.Pages) > 0 {
		return 0, false, nil
	}
	unit, base := strings.ToLower(cmp.Or(doc.Memory.Unit, "KiB")), int64(1024)
	if unit[1:] == "b" { // KB, MB and so on
		base = 1000
	}
	size = doc.Memory.Value
	for range strings.IndexByte("bkmgtpe", unit[0]) {
		size *= base
	}
	return size, doc.Huge != nil, nil
}
