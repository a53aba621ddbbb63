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

	"virtlvm/internal/api"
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

// close releases the temporary sums of the flattened images.
func (t *transfer) close() {
	for _, image := range t.generated {
		image.Sums.Close() // it is unlinked
	}
}

// run uploads a backup to the transfer's chain, or to a new one if beginsChain is set.
func (t *transfer) run(ctx context.Context, backup backupdir.Backup, beginsChain bool) error {
	if err := t.prepare(ctx, backup, beginsChain); err != nil {
		return err
	}
	for _, file := range t.files {
		if err := t.send(ctx, file); err != nil {
			return err
		}
	}
	return nil
}

// prepare lists the files: the sums and the image of each disk, the attachments, and last the manifest.
func (t *transfer) prepare(ctx context.Context, backup backupdir.Backup, beginsChain bool) error {
	t.manifest.Disks = slices.Clone(t.manifest.Disks)
	t.manifest.Directory = ""

	for i, images := range backup.Chains {
		disk := &t.manifest.Disks[i]
		source := backupdir.Source{Repo: t.Repo, Chain: images}

		isFullWithSums := disk.Parent == "" && disk.Blocks != ""
		if !beginsChain || isFullWithSums {
			t.addStored(ctx, *disk, source)
			continue
		}
		if err := t.addFlattened(ctx, disk, source); err != nil {
			return err
		}
	}
	if err := t.addMetadata(ctx); err != nil {
		return err
	}

	if beginsChain {
		t.chain = t.newChain(t.chainPrefix())
	}
	return nil
}

// add appends a file whose content is at hand.
func (t *transfer) add(name string, content io.ReaderAt, size int64) {
	stream := func(offset int64, use func(io.Reader) error) error {
		return use(io.NewSectionReader(content, offset, size-offset))
	}
	t.files = append(t.files, outgoing{name: name, size: size, stream: stream})
}

// addStored appends the sums and the image of a disk as the directory has them.
func (t *transfer) addStored(ctx context.Context, disk backupdir.Disk, source backupdir.Source) {
	sums := outgoing{
		name:   backupdir.SumsName(t.manifest.ID, disk),
		size:   backupdir.SumsSize(disk),
		stream: func(offset int64, use func(io.Reader) error) error { return source.StreamSums(ctx, offset, use) },
	}
	image := outgoing{
		name:   backupdir.ImageName(t.manifest.ID, disk.Target),
		size:   disk.Size,
		stream: func(offset int64, use func(io.Reader) error) error { return source.Stream(ctx, offset, use) },
	}
	t.files = append(t.files, sums, image)
}

// addFlattened appends the sums and a full image that are generated from the chain of a disk, and makes disk describe them.
func (t *transfer) addFlattened(ctx context.Context, disk *backupdir.Disk, source backupdir.Source) error {
	image, err := backupdir.Generate(func(out qcow2.Output) (err error) {
		if !source.Chain.HasCompressed() {
			return t.Flatten(ctx, source, out)
		}
		disk.Compression, err = source.Merge(ctx, len(source.Chain.Images), out, t.Progress)
		return err
	})
	if err != nil {
		return err
	}
	t.generated = append(t.generated, image)

	disk.Checksum = image.Checksum
	disk.Parent = ""
	disk.Reason = "it begins an off-site chain"

	t.add(backupdir.SumsName(t.manifest.ID, *disk), image.Sums, backupdir.SumsSize(*disk))
	t.files = append(t.files, outgoing{name: backupdir.ImageName(t.manifest.ID, disk.Target), size: image.Size, stream: image.Stream})
	return nil
}

// addMetadata appends the attachments and the manifest.
func (t *transfer) addMetadata(ctx context.Context) error {
	attachments, err := t.Repo.ReadAttachments(ctx, t.manifest)
	if err != nil {
		return err
	}
	// A chain shares no file with another, so that it can be locked and can expire by itself.
	t.manifest.Cluster, err = new(backupdir.Censuses).Inline(ctx, t.Repo, t.manifest.Cluster)
	if api.KindOf(err) == api.KindUnknown {
		return err
	}
	if err != nil {
		t.note("the copy of backup %s lacks the list of the cluster's guests: %v", t.manifest.ID, err)
	}
	encoded, err := t.manifest.Encode()
	if err != nil {
		return err
	}

	for _, name := range slices.Sorted(maps.Keys(attachments)) {
		t.add(name, bytes.NewReader(attachments[name]), int64(len(attachments[name])))
	}
	t.add(backupdir.ManifestName(t.manifest.ID), bytes.NewReader(encoded), int64(len(encoded)))
	return nil
}

// chainPrefix returns ID.HASH, with which the name of a new chain begins. It depends on the content of the disks, so that no
// name is ever used for other bytes.
func (t *transfer) chainPrefix() string {
	content := sha256.New()
	for _, disk := range t.manifest.Disks {
		content.Write([]byte(disk.Blocks))
	}
	return fmt.Sprintf("%s.%.4x", t.manifest.ID, content.Sum(nil))
}

// newChain returns the directory for a chain, with what an interrupted upload has left in it.
func (t *transfer) newChain(prefix string) Chain {
	highest := 0
	for _, chain := range t.guest.Chains {
		highest = max(highest, chain.number)
	}

	for _, chain := range t.guest.Chains {
		unfinished := len(chain.IDs) == 0 && !chain.ended() && chain.number == highest
		if unfinished && chain.Owner == t.Cluster && strings.HasPrefix(path.Base(chain.Dir), prefix) {
			return chain
		}
	}

	guestDir := cmp.Or(t.guest.Dir, path.Join(Root, label(t.manifest.Guest)+"."+t.UUID))
	return Chain{Dir: path.Join(guestDir, chainName(prefix, highest+1, t.Cluster))}
}

// lacks reports whether a part must be sent. A manifest that is there is the remnant of an interrupted upload.
func (t *transfer) lacks(wanted part) bool {
	_, found := t.chain.find(wanted)
	return !found || wanted.name == backupdir.ManifestName(t.manifest.ID)
}

// send uploads the parts of a file that the remote lacks.
func (t *transfer) send(ctx context.Context, file outgoing) error {
	parts := partsOf(file.name, file.size)
	first := slices.IndexFunc(parts, t.lacks)
	if first < 0 {
		return nil
	}
	offset := parts[first].offset

	qemuimg.Announce(t.Progress, "uploading "+file.name, file.size)
	err := file.stream(offset, func(content io.Reader) error {
		progress := &meter{out: t.Progress, done: offset, total: file.size}
		return t.sendParts(ctx, parts[first:], io.TeeReader(content, progress))
	})
	fmt.Fprintln(t.Progress)
	return err
}

// sendParts reads consecutive parts from content, and uploads those that the remote lacks.
func (t *transfer) sendParts(ctx context.Context, parts []part, content io.Reader) error {
	for _, next := range parts {
		if !t.lacks(next) {
			if _, err := io.CopyN(io.Discard, content, next.size); err != nil {
				return err
			}
			continue
		}

		if err := t.To.Write(ctx, path.Join(t.chain.Dir, next.name), next.size, content); err != nil {
			return err
		}
		t.result.Bytes += next.size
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
	m.done += int64(len(data))
	if time.Since(m.reported) > time.Second {
		qemuimg.Report(m.out, float64(m.done)/float64(m.total))
		m.reported = time.Now()
	}
	return len(data), nil
}
