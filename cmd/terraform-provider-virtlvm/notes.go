package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"virtlvm/internal/base/jsondoc"
)

// note is the file that lets a later run resume a creation that the state lacks: a killed OpenTofu also loses the results of its
// last seconds. It has the idempotency key, so the daemon itself proves that an existing object is the one that was created.
type note struct {
	Version int    `json:"version"`
	Host    string `json:"host"`
	Key     string `json:"key"`
}

const noteVersion = 1

// notes are those of one workspace. An object is named as in "guest web1".
type notes struct {
	dir, workspace string
	hosts          []string
	reported       sync.Map // the objects that this run has handed to OpenTofu
}

// openNotes finds the workspace as OpenTofu does, because the protocol does not name it.
func openNotes(hosts []string) (*notes, error) {
	data := cmp.Or(os.Getenv("TF_DATA_DIR"), ".terraform")
	selected, err := fs.ReadFile(os.DirFS(data), "environment")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("cannot determine the workspace from %s: %w", data, err)
	}
	workspace := cmp.Or(os.Getenv("TF_WORKSPACE"), strings.TrimSpace(string(selected)), "default")
	return &notes{dir: filepath.Join(data, "virtlvm"), workspace: workspace, hosts: hosts}, nil
}

func (all *notes) file(object string) jsondoc.File[note] {
	name := fmt.Sprintf("%x.json", sha256.Sum256(encode([]any{all.workspace, all.hosts, object})))
	return jsondoc.File[note]{Path: filepath.Join(all.dir, name), Version: noteVersion}
}

func (all *notes) read(ctx context.Context, object string) (n note, found bool) {
	n, found, err := all.file(object).Read()
	if err != nil {
		warn(ctx, "cannot resume the creation of %s: %v", object, err)
	}
	return n, found
}

func (all *notes) write(ctx context.Context, object string, n note) {
	if err := all.file(object).Write(n); err != nil {
		warn(ctx, "after an interruption, %s would have to be imported: %v", object, err)
	}
}

// forget removes the note of an object that is in the state, so that nothing else takes it over.
func (all *notes) forget(object string) {
	if err := all.file(object).Remove(); err != nil {
		log.Printf("[WARN] cannot remove the note of %s: %v", object, err)
	}
}

// close is for a run that was not interrupted, whose state therefore has what it has created.
func (all *notes) close() {
	for object := range all.reported.Range {
		all.forget(fmt.Sprint(object))
	}
}
