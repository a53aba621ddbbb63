package layers

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// writers may call libvirt to change a persistent definition: the single writer, and the client that implements the calls.
var writers = []string{"internal/cluster/definition/local.go", "internal/libvirt/rpc/"}

// definitionCalls are the methods of rpc.Virt that change a persistent definition, with their numbers of arguments.
var definitionCalls = map[string]int{"Define": 2, "Undefine": 2, "Purge": 2, "Rename": 3, "RedefineDisk": 5}

// deviceCalls do so unless their last argument is rpc.InGuest.
var deviceCalls = map[string]int{"AttachDisk": 4, "DetachDisk": 4, "UpdateDrive": 4}

func TestDefinitionsHaveOneWriter(t *testing.T) {
	eachSource(t, "internal", func(file string, positions *token.FileSet, source *ast.File) {
		for _, writer := range writers {
			if strings.HasPrefix(file, writer) {
				return
			}
		}
		for _, write := range writesIn(source) {
			t.Errorf("%s changes a definition with %s; use definition.Editor.Edit, as HACKING.md explains",
				positions.Position(write.Pos()), types.ExprString(write))
		}
	})
}

func TestOtherWritersAreFound(t *testing.T) {
	for statement, writes := range map[string]bool{
		"k.Virt.Define(ctx, xml)":                           true,
		"v.Undefine(ctx, uuid)":                             true,
		"r.Libvirt.Purge(ctx, uuid)":                        true,
		"r.Libvirt.Rename(ctx, uuid, name)":                 true,
		"k.Virt.RedefineDisk(ctx, uuid, target, from, to)":  true,
		"k.Virt.AttachDisk(ctx, uuid, d, rpc.InDefinition)": true,
		"k.Virt.UpdateDrive(ctx, uuid, element, where)":     true,
		"define := k.Virt.Define":                           true,
		"k.Virt.DetachDisk(ctx, uuid, d, rpc.InGuest)":      false,
		"turn.Rename(ctx, name)":                            false,
		"f.fs.Rename(ctx, from, to)":                        false,
		"os.Rename(from, to)":                               false,
		"definition.Define(doc)":                            false,
	} {
		source, err := parser.ParseFile(token.NewFileSet(), "a.go", fmt.Sprintf("package a; func f() { %s }", statement), 0)
		require.NoError(t, err)
		assert.Equal(t, writes, len(writesIn(source)) > 0, statement)
	}
}

// writesIn returns the uses of libvirt that change a persistent definition. It recognizes a call by its name and its number of
// arguments, and a method value by its receiver.
func writesIn(source *ast.File) (found []*ast.SelectorExpr) {
	called := map[ast.Expr]*ast.CallExpr{}
	ast.Inspect(source, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.CallExpr:
			called[node.Fun] = node
		case *ast.SelectorExpr:
			if isWrite(node, called[node]) {
				found = append(found, node)
			}
		}
		return true
	})
	return found
}

// isWrite judges a method, which is used as a value if call is nil.
func isWrite(method *ast.SelectorExpr, call *ast.CallExpr) bool {
	name := method.Sel.Name
	arguments := max(definitionCalls[name], deviceCalls[name])
	if arguments == 0 {
		return false
	}
	receiver := strings.ToLower(types.ExprString(method.X))
	if call == nil {
		return strings.HasSuffix(receiver, "virt")
	}
	renamesFile := strings.HasSuffix(receiver, ".fs") || strings.HasSuffix(receiver, ".files") // hostfile.FS
	if len(call.Args) != arguments || renamesFile {
		return false
	}
	isLive := deviceCalls[name] > 0 && types.ExprString(call.Args[arguments-1]) == "rpc.InGuest"
	return !isLive
}

// These packages have grown too large before. Give new work a package of its own, and lower a number when you remove code.
func TestLargePackagesOnlyShrink(t *testing.T) {
	for dir, limit := range map[string]int{"internal/command/shared/deps": 750, "internal/cluster/guestsync": 7500} {
		lines := 0
		eachSource(t, dir, func(_ string, positions *token.FileSet, source *ast.File) {
			lines += positions.File(source.Pos()).LineCount()
		})
		assert.LessOrEqual(t, lines, limit, "%s has too many lines; see ARCHITECTURE.md", dir)
	}
}

// eachSource parses the files below a directory of the module, except for tests.
func eachSource(t *testing.T, dir string, visit func(file string, positions *token.FileSet, source *ast.File)) {
	const root = "../../"
	require.NoError(t, filepath.WalkDir(root+dir, func(path string, _ fs.DirEntry, err error) error {
		isSource := strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go")
		if err != nil || !isSource {
			return err
		}
		positions := token.NewFileSet()
		source, err := parser.ParseFile(positions, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		visit(strings.TrimPrefix(path, root), positions, source)
		return nil
	}))
}
