// Package layers tests that the imports of the source follow ARCHITECTURE.md.
package layers

import (
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// layers lists the packages of internal from the bottom up. A package imports only its own layer and earlier ones.
// NAME/... includes the packages below NAME, and the longest match applies.
var layers = []string{
	"api",
	"base/...",
	"san/...",
	"libvirt/...",
	"disk/...",
	"backup/...",
	"peer/...",
	"journal/...",
	"config/...",

	"engine/message",
	"engine/env",
	"engine/health",
	"engine/hold",
	"engine/executor",
	"engine/locking",
	"engine/inventory",
	"engine/handoff",
	"engine/growth",
	"engine/layers",
	"engine/activation",
	"engine/pool",
	"engine/lifecycle",
	"engine/migration",
	"engine/volume",
	"engine/status",
	"engine",
	"engine/enginetest",

	"cluster/...",

	"command",
	"command/shared/job/...",
	"command/kind",
	"command/shared/refuse",
	"command/shared/jobrun",
	"command/shared/managedlv",
	"command/shared/copies",
	"command/shared/scratchlv",
	"command/shared/sharedvg",
	"command/shared/guestdisk",
	"command/shared/guestcheck",
	"command/shared/intents",
	"command/shared/userfiles",
	"command/shared/backupstore",
	"command/shared/deps",
	"command/shared/copies/copytest",
	"command/shared/...",
	"command/guest/migrate/...",
	"command/volume/move",
	"command/backup/restore",
	commandTypes,
	"command/all",

	"service/...",
	"daemon/...",
	"client",
	"cli/...",
}

// commandTypes is the one layer whose packages must not import each other.
const commandTypes = "command/..."

// confined lists the code that may import only the given packages of this module.
var confined = map[string][]string{
	"hooks/...":              {"hooks/...", "internal/api", "internal/journal/spool"},
	"internal/journal/spool": {"internal/api"},
	"internal/base/model":    {},
	"internal/base/version":  {},
	"internal/command":       {"internal/api", "internal/base/...", "internal/journal/..."},
	"internal/client":        {"internal/api", "internal/base/...", "internal/peer/relay"},
	"internal/cli/...":       cliImports,
	"cmd/virtlvm":            cliImports,
}

// The CLI is built without cgo, and reaches the journal and the engine only through the daemon.
var cliImports = []string{
	"internal/api", "internal/base/...", "internal/san/...", "internal/libvirt/...", "internal/peer/...", "internal/config/...",
	"internal/client", "internal/cli/...", "docs",
}

// withoutLibraries lists the code that uses only the standard library. The hook must start quickly.
var withoutLibraries = []string{"hooks/...", "internal/api", "internal/journal/spool", "internal/base/model", "internal/base/version"}

var testSupport = []string{
	"test/...", "internal/base/run/runtest", "internal/cli/setup/setuptest", "internal/command/shared/job/jobtest",
	"internal/engine/enginetest", "internal/base/limit/limittest", "internal/command/shared/copies/copytest",
}

// reserved lists the imports that only the given packages or files may use.
var reserved = map[string][]string{
	"github.com/mattn/go-sqlite3": {"internal/journal", "internal/cluster/clusterlog"},
	"virtlvm/internal/daemon":     {"cmd/...", "test/demo/simulated"},
	// A service declares what it needs.
	"virtlvm/internal/command/shared/deps": {"internal/command/...", "internal/daemon/...", "test/..."},
	// Others use the accessors of libvirt/domain and libvirt/running.
	"encoding/xml": {
		"internal/libvirt/...", "internal/disk/appliance", "internal/base/diagnostics/redact.go",
		"internal/command/shared/job/step/v2v.go", "hooks/...", "cmd/...", "test/...",
	},

	"virtlvm/test/...":                    testSupport,
	"virtlvm/internal/engine/enginetest":  testSupport,
	"github.com/stretchr/testify/...":     testSupport,
	"github.com/rogpeppe/go-internal/...": testSupport,
	"pgregory.net/rapid":                  testSupport,
}

func TestImportsFollowTheArchitecture(t *testing.T) {
	root := os.DirFS("../..")
	for _, top := range []string{"cmd", "hooks", "internal", "test"} {
		require.NoError(t, fs.WalkDir(root, top, func(file string, _ fs.DirEntry, err error) error {
			isSource := strings.HasSuffix(file, ".go") && !strings.HasSuffix(file, "_test.go")
			if err != nil || !isSource {
				return err
			}
			for _, imported := range importsOf(t, root, file) {
				assert.NoError(t, checkImport(file, imported), "%s imports %s; see ARCHITECTURE.md", file, imported)
			}
			return nil
		}))
	}
}

func TestViolationsAreFound(t *testing.T) {
	for file, imported := range map[string]string{
		"internal/san/lvm/a.go":             "virtlvm/internal/engine",
		"internal/engine/hold/a.go":         "virtlvm/internal/engine/executor",
		"internal/command/vg/a.go":          "virtlvm/internal/command/snapshot",
		"internal/command/shared/deps/a.go": "virtlvm/internal/command/shared/dest",
		"internal/service/monitor/a.go":     "virtlvm/internal/command/shared/deps",
		"internal/unlisted/a.go":            "virtlvm/internal/api",
		"internal/cli/a.go":                 "virtlvm/internal/journal",
		"hooks/qemu/a.go":                   "golang.org/x/sys/unix",
		"internal/cluster/ha/a.go":          "encoding/xml",
		"internal/daemon/a.go":              "github.com/stretchr/testify/require",
	} {
		assert.Error(t, checkImport(file, imported), "%s imports %s", file, imported)
	}
}

func importsOf(t *testing.T, root fs.FS, file string) (all []string) {
	source, err := fs.ReadFile(root, file)
	require.NoError(t, err)
	parsed, err := parser.ParseFile(token.NewFileSet(), file, source, parser.ImportsOnly)
	require.NoError(t, err)
	for _, spec := range parsed.Imports {
		imported, err := strconv.Unquote(spec.Path.Value)
		require.NoError(t, err)
		all = append(all, imported)
	}
	return all
}

func checkImport(file, imported string) error {
	importer := path.Dir(file)
	for pattern, users := range reserved {
		isUser := matchesAny(users, importer) || slices.Contains(users, file)
		if matches(pattern, imported) && !isUser {
			return fmt.Errorf("only %v may import it", users)
		}
	}

	own, isOurs := strings.CutPrefix(imported, "virtlvm/")
	if !isOurs {
		domain, _, _ := strings.Cut(imported, "/")
		if strings.Contains(domain, ".") && matchesAny(withoutLibraries, importer) {
			return fmt.Errorf("%s uses only the standard library", importer)
		}
		return nil
	}

	for pattern, allowed := range confined {
		if matches(pattern, importer) && !matchesAny(allowed, own) {
			return fmt.Errorf("%s may import only %v", pattern, allowed)
		}
	}
	return checkLayers(importer, own)
}

func checkLayers(importer, imported string) error {
	importer, fromInternal := strings.CutPrefix(importer, "internal/")
	imported, toInternal := strings.CutPrefix(imported, "internal/")
	if !fromInternal || !toInternal {
		return nil
	}

	from := layerOf(importer)
	to := layerOf(imported)
	switch {
	case from < 0 || to < 0:
		return fmt.Errorf("%s or %s belongs to no layer", importer, imported)
	case to > from:
		return fmt.Errorf("layer %s is above layer %s", layers[to], layers[from])
	case to == from && layers[from] == commandTypes:
		return fmt.Errorf("command types do not import each other; move what %s shares to command/shared", imported)
	}
	return nil
}

// layerOf returns an index of layers, or -1.
func layerOf(pkg string) int {
	best := -1
	longest := 0
	for i, pattern := range layers {
		name := strings.TrimSuffix(pattern, "/...")
		if matches(pattern, pkg) && len(name) > longest {
			best = i
			longest = len(name)
		}
	}
	return best
}

func matches(pattern, pkg string) bool {
	name, withSubpackages := strings.CutSuffix(pattern, "/...")
	return pkg == name || (withSubpackages && strings.HasPrefix(pkg, name+"/"))
}

func matchesAny(patterns []string, pkg string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return matches(pattern, pkg) })
}
