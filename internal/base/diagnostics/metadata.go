package diagnostics

import (
	"context"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"strings"

	"virtlvm/internal/api"
)

// metadata returns a source for each of LVM's copies. Each is a file of its own, which `virtlvm vg recover --file` accepts.
func (h Host) metadata(ctx context.Context) map[string]source {
	all := map[string]source{}
	paths, err := h.Metadata(ctx)
	if err != nil {
		all["metadata-error.txt"] = func(context.Context) string { return err.Error() + "\n" }
	}
	for _, path := range paths {
		name := "metadata-" + filepath.Base(path)
		if api.CheckHostName(name) != nil { // the rule for names in a report; that of a VG can be longer, or contain "+"
			const kept = 48
			name = fmt.Sprintf("%s-%08x", strings.ReplaceAll(name[:min(kept, len(name))], "+", "_"), crc32.ChecksumIEEE([]byte(name)))
		}
		all[name] = file(path)
	}
	return all
}
