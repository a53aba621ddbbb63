// Package report writes the archive of `virtlvm report`.
package report

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"virtlvm/internal/api"
	"virtlvm/internal/base/diagnostics"
)

// filesAtOnce limits the load on a host, which may already be in trouble.
const filesAtOnce = 3

// Fetch returns a file of a host, or the list of its files.
type Fetch func(context.Context, api.ReportRequest) (api.ReportPart, error)

// Summary describes a report.
type Summary struct {
	File    string   `json:"file"`
	Hosts   []string `json:"hosts"`   // that have contributed
	Missing []string `json:"missing"` // what is not included, and why
}

type archive struct {
	fetch Fetch
	dir   string

	mu      sync.Mutex
	out     *tar.Writer
	summary Summary
}

// Write writes a compressed tar archive with a subdirectory of dir for each host. missing is what is known to be absent.
// A host that does not answer is no error.
func Write(ctx context.Context, w io.Writer, dir string, hosts []string, fetch Fetch, missing ...string) (Summary, error) {
	packed := gzip.NewWriter(w)
	a := &archive{fetch: fetch, dir: dir, out: tar.NewWriter(packed), summary: Summary{Hosts: []string{}, Missing: append([]string{}, missing...)}}
	all, running := errgroup.WithContext(ctx)
	for _, host := range hosts {
		all.Go(func() error { return a.addHost(running, host) })
	}
	err := cmp.Or(all.Wait(), ctx.Err())
	slices.Sort(a.summary.Hosts)
	if slices.Sort(a.summary.Missing); err == nil && len(a.summary.Missing) > 0 {
		err = a.add("missing.txt", []byte(strings.Join(a.summary.Missing, "\n")+"\n"))
	}
	return a.summary, errors.Join(err, a.out.Close(), packed.Close())
}

func (a *archive) addHost(ctx context.Context, host string) error {
	list, err := a.fetch(ctx, api.ReportRequest{Host: host})
	if err != nil {
		a.note(&a.summary.Missing, fmt.Sprintf("%s: %v", host, err))
		return nil
	}
	a.note(&a.summary.Hosts, host)
	var files errgroup.Group
	files.SetLimit(filesAtOnce)
	for _, file := range list.Files {
		files.Go(func() error {
			text, err := a.read(ctx, host, file)
			if err != nil {
				a.note(&a.summary.Missing, fmt.Sprintf("%s/%s: %v", host, file, err))
				return nil
			}
			return a.add(host+"/"+file, text)
		})
	}
	return files.Wait()
}

func (a *archive) read(ctx context.Context, host, file string) ([]byte, error) {
	if api.CheckHostName(file) != nil { // the same characters are safe in an archive
		return nil, errors.New("invalid file name")
	}
	part, err := a.fetch(ctx, api.ReportRequest{Host: host, File: file})
	if err != nil {
		return nil, err
	}
	text, err := gzip.NewReader(bytes.NewReader(part.Content))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(text, diagnostics.MaxSize))
}

func (a *archive) note(list *[]string, text string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	*list = append(*list, text)
}

func (a *archive) add(name string, content []byte) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.out.WriteHeader(&tar.Header{Name: path.Join(a.dir, name), Mode: 0o600, Size: int64(len(content)), ModTime: time.Now().Truncate(time.Second)}); err != nil {
		return err
	}
	_, err := a.out.Write(content)
	return err
}
