package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// goBuild is a way to compile and run the tests of some packages.
type goBuild struct {
	name    string
	module  string // directory
	pattern string
	env     []string
	flags   []string
	// clusterFlags are only for the packages below test/cluster.
	clusterFlags []string
}

// goBuilds leaves out the unit tests without the race detector, which are the same in every run.
func goBuilds() []goBuild {
	return []goBuild{
		{name: "go", module: ".", pattern: "./test/cluster/..."},
		{
			name: "race", module: ".", pattern: "./...", env: []string{"GORACE=atexit_sleep_ms=0"},
			flags: []string{"-race"}, clusterFlags: []string{"-sweeps.sample"},
		},
		{name: "harness", module: ".", pattern: "./test/e2e/container", flags: []string{"-tags=e2e"}},
	}
}

func (b goBuild) argv(verb string, args ...string) []string {
	return slices.Concat([]string{"env"}, b.env, []string{"go", "-C", b.module, verb}, b.flags, args)
}

// goPackage is an object of go list -json.
type goPackage struct {
	ImportPath, Dir           string
	TestGoFiles, XTestGoFiles []string
}

// groups returns a group for each package.
func (b goBuild) groups(ctx context.Context) (all []group, _ error) {
	out, err := output(ctx, b.argv("list", "-json=ImportPath,Dir,TestGoFiles,XTestGoFiles", b.pattern)...)
	if err != nil {
		return nil, err
	}
	for decoder := json.NewDecoder(strings.NewReader(out)); decoder.More(); {
		var p goPackage
		if err := decoder.Decode(&p); err != nil {
			return nil, fmt.Errorf("cannot read the list of packages: %w", err)
		}
		tests, err := p.tests()
		if err != nil {
			return nil, err
		}
		all = append(all, group{
			name: b.name + "/" + strings.TrimPrefix(p.ImportPath, "virtlvm/"), tests: tests, batch: 100, parse: parseGoEvent,
			argv: func(tests []string, seed int) []string { return b.testArgv(p, tests, seed) },
		})
	}
	return all, nil
}

func (b goBuild) testArgv(p goPackage, tests []string, seed int) []string {
	selection := "-run=^(" + strings.Join(tests, "|") + ")$"
	argv := b.argv("test", "-json", "-vet=off", "-count=1", "-timeout=2h", "-parallel=6", selection, p.ImportPath)
	if strings.HasPrefix(p.ImportPath, "virtlvm/test/cluster/") {
		return slices.Concat(argv, b.clusterFlags, []string{fmt.Sprint("-rapid.seed=", seed)})
	}
	return argv
}

var testFunction = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz)\w*)\(\w* ?\*testing\.[TF]\)`)

// tests reads the source, because go test -list would first link every package.
func (p goPackage) tests() (names []string, _ error) {
	for _, file := range slices.Concat(p.TestGoFiles, p.XTestGoFiles) {
		source, err := os.ReadFile(filepath.Join(p.Dir, file))
		if err != nil {
			return nil, err
		}
		for _, match := range testFunction.FindAllSubmatch(source, -1) {
			names = append(names, string(match[1]))
		}
	}
	return names, nil
}

func parseGoEvent(line string) event {
	var e event
	if json.Unmarshal([]byte(line), &e) != nil {
		return plainText(line)
	}
	return e
}
