package offsite

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/disk/qcow2"
	"virtlvm/internal/disk/qemuimg"
)

// transfer is the upload of one backup.
type transfer struct {
	*Upload
	manifest  backupdir.Manifest // as the remote gets it
	chain     Chain
	files     []outgoing // in the order of their upload
	generated []*backupdir.Generated
}

// outgoing is a file to upload. stream provides its content from an offset on.
type outgoing struct {
	name   string
	size   int64
	stream func(offset int64, use func(io.Reader) error) error
}

func (t *transfer) close() {
	for _, g := range t.generated {
		g.Sums.Close() // it is unlinked
	}
}

func (t *transfer) add(name string, content io.ReaderAt, size int64) {
	t.files = append(t.files, outgoing{name, size, func(offset int64, use func(io.Reader) error) error {
		return use(io.NewSectionReader(content, offset, size-offset))
	}})
}

// prepare lists the files. The name of a new chain depends on its content, so that no name is ever used for other bytes.
func (t *transfer) prepare(ctx context.Context, b backupdir.Backup, begins bool) error {
	m, content := &t.manifest, sha256.New()
	m.Disks, m.Directory = slices.Clone(m.Disks), ""
	for i, c := range b.Chains {
		d, from := &m.Disks[i], backupdir.Source{Repo: t.Repo, Chain: c}
		image := outgoing{backupdir.ImageName(m.ID, d.Target), d.Size, func(offset int64, use func(io.Reader) error) error {
			return from.Stream(ctx, offset, use)
		}}
		if begins && (d.Parent != "" || d.Blocks == "") {
			g, err := backupdir.Generate(func(out qcow2.Output) error { return t.Flatten(ctx, from, out) })
			if err != nil {
				return err
			}
			d.Checksum, d.Parent, d.Reason = g.Checksum, "", "it begins an off-site chain"
			t.generated, image.size, image.stream = append(t.generated, g), g.Size, g.Stream
			t.add(backupdir.SumsName(m.ID, *d), g.Sums, backupdir.SumsSize(*d))
		} else {
			t.files = append(t.files, outgoing{
				backupdir.SumsName(m.ID, *d), backupdir.SumsSize(*d),
				func(offset int64, use func(io.Reader) error) error {
					return from.StreamSums(ctx, offset, use)
				},
			})
		}
		t.files = append(t.files, image)
		content.Write([]byte(d.Blocks))
	}
	attachments, err := t.Repo.ReadAttachments(ctx, *m)
	manifest, invalid := m.Encode()
	for _, name := range slices.Sorted(maps.Keys(attachments)) {
		t.add(name, bytes.NewReader(attachments[name]), int64(len(attachments[name])))
	}
	t.add(backupdir.ManifestName(m.ID), bytes.NewReader(manifest), int64(len(manifest)))
	if begins {
		t.chain = t.newChain(fmt.Sprintf("%s.%.4x", m.ID, content.Sum(nil)))
	}
	return cmp.Or(err, invalid)
}

// newChain returns the directory for a chain, with what an interrupted upload has left in it.
func (t *transfer) newChain(name string) Chain {
	guest := cmp.Or(t.guest.Dir, path.Join(Root, label(t.manifest.Guest)+"."+t.UUID))
	number := 0
	for _, c := range t.guest.Chains {
		number = max(number, c.number)
	}
	for _, c := range t.guest.Chains {
		unfinished := len(c.IDs) == 0 && !c.ended() && c.number == number
		if unfinished && c.Owner == t.Cluster && strings.HasPrefix(path.Base(c.Dir), name) {
			return c
		}
	}
	return Chain{Dir: path.Join(guest, chainName(name, number+1, t.Cluster))}
}

// lacks reports whether a part must be sent. A manifest that is there is the remnant of an interrupted upload.
func (t *transfer) lacks(p part) bool {
	_, found := t.chain.find(p)
	return !found || p.name == backupdir.ManifestName(t.manifest.ID)
}

// send uploads the parts that the remote lacks.
func (t *transfer) send(ctx context.Context) error {
	for _, f := range t.files {
		parts := partsOf(f.name, f.size)
		first := slices.IndexFunc(parts, t.lacks)
		if first < 0 {
			continue
		}
		qemuimg.Announce(t.Progress, "uploading "+f.name, f.size)
		err := f.stream(parts[first].offset, func(content io.Reader) (err error) {
			content = io.TeeReader(content, &meter{t.Progress, parts[first].offset, f.size, time.Time{}})
			for _, p := range parts[first:] {
				if !t.lacks(p) {
					_, err = io.CopyN(io.Discard, content, p.size)
				} else if err = t.To.Write(ctx, path.Join(t.chain.Dir, p.name), p.size, content); err == nil {
					t.result.Bytes += p.size
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
		fmt.Fprintln(t.Progress)
		if err != nil {
			return err
		}
	}
	return nil
}

// meter reports the progress of a file once a second.
type meter struct {
	out         io.Writer
	done, total int64
	reported    time.Time
}

func (m *meter) Write(data []byte) (int, error) {
	if m.done += int64(len(data)); time.Since(m.reported) > time.Second {
		qemuimg.Report(m.out, float64(m.done)/float64(m.total))
		m.reported = time.Now()
	}
	return len(data), nil
}
