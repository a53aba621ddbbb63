// Command gendocs generates the references and man pages of the CLI and the configuration, and the default configuration file.
//
//	gendocs DIR          write the files; DIR is the packaging directory
//	gendocs -check DIR   fail if a file is out of date
package main

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"

	"virtlvm/internal/cli"
)

// The generated files, relative to the packaging directory.
const (
	manPage   = "man/virtlvm.8"
	reference = "../docs/reference/cli.md"
)

func main() {
	check := flag.Bool("check", false, "compare the files instead of writing them")
	flag.Parse()
	if flag.NArg() != 1 {
		fmt.Fprintln(os.Stderr, "usage: gendocs [-check] DIR")
		os.Exit(2)
	}
	if err := run(flag.Arg(0), *check); err != nil {
		fmt.Fprintln(os.Stderr, "gendocs:", err)
		os.Exit(1)
	}
}

func run(dir string, check bool) error {
	files, err := generate()
	if err != nil {
		return err
	}
	var stale []error
	for name, want := range files {
		path := filepath.Join(dir, name)
		if !check {
			if err := os.WriteFile(path, want, 0o644); err != nil { //nolint:gosec // public text
				return fmt.Errorf("cannot write: %w", err)
			}
			continue
		}
		if have, err := os.ReadFile(path); err != nil || !bytes.Equal(have, want) {
			stale = append(stale, fmt.Errorf("%s is out of date; run make docs", path))
		}
	}
	return errors.Join(stale...)
}

// generate returns the contents of each file.
func generate() (map[string][]byte, error) {
	page, pageErr := markdown(cli.Describe(), true)
	text, textErr := markdown(cli.Describe(), false)
	file, fileErr := configuration("file")
	keysPage, keysPageErr := configuration("man")
	keys, keysErr := configuration("reference")
	return map[string][]byte{
		manPage: roff(page), reference: text,
		"virtlvm.toml": file, "man/virtlvm.toml.5": roff(keysPage), "../docs/reference/configuration.md": keys,
	}, errors.Join(pageErr, textErr, fileErr, keysPageErr, keysErr)
}
