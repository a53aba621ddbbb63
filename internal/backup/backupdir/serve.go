package backupdir

import (
	"context"
	"fmt"
	"io"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/nbdserver"
	"virtlvm/internal/base/lazy"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qcow2"
)

// Source reads a chain, and verifies each block as it passes.
type Source struct {
	Repo
	Chain Chain
	// Images, if set, provides the content of the images in place of the Repo, which then has only their sums.
	Images func(name string, size int64) (io.ReaderAt, error)
	// Unverified ignores the checksums.
	Unverified bool
	// Partial verifies only the blocks that are read.
	Partial bool
	// Lost receives a description of what a read with Salvage could not deliver intact.
	Lost func(string)
}

// Serve calls use with the socket that exports the images of the chain, each under its index. Afterwards, it verifies the
// blocks of local images that QEMU has not read.
func (s Source) Serve(ctx context.Context, use func(ctx context.Context, socket string) error) error {
	return s.serve(ctx, func(openImages) nbdserver.File { return nil }, use)
}

// serve is Serve with one more export after the images, unless further returns nil.
func (s Source) serve(ctx context.Context, further func(openImages) nbdserver.File, use func(context.Context, string) error) error {
	images, err := s.openAll(ctx)
	if err != nil {
		return err
	}
	defer images.close()
	if s.Salvage {
		if err := images.filterTables(); err != nil {
			return err
		}
	}
	var files []nbdserver.File
	for _, image := range images {
		files = append(files, withoutBacking{image})
	}
	if file := further(images); file != nil {
		files = append(files, file)
	}
	if err := nbdserver.Serve(ctx, files, use); err != nil {
		return err
	}

	if s.Salvage {
		return s.reportLost(images)
	}
	if !s.verifiesAll() {
		return nil
	}
	for _, image := range images {
		if err := image.verifyRest(); err != nil {
			return err
		}
	}
	return nil
}

// verifiesAll reports whether Serve also reads the blocks that QEMU does not need.
func (s Source) verifiesAll() bool { return s.Images == nil && !s.Unverified && !s.Partial }

// openImages are those of a chain, newest first.
type openImages []*verifiedImage

func (s Source) openAll(ctx context.Context) (images openImages, _ error) {
	var cache *chunkCache
	if s.Chain.HasCompressed() {
		cache = &chunkCache{}
	}
	for _, l := range s.Chain.Images {
		image, err := s.open(ctx, l, cache)
		if err != nil {
			images.close()
			return nil, err
		}
		images = append(images, image)
	}
	return images, nil
}

func (images openImages) close() {
	for _, image := range images {
		image.close()
	}
}

func (images openImages) tables() (chain []*qcow2.Image, _ error) {
	for _, image := range images {
		tables, err := qcow2.Open(image)
		if err != nil {
			return nil, err
		}
		chain = append(chain, tables)
	}
	return chain, nil
}

// withoutBacking hides the name of an image's backing file, which QEMU cannot resolve over NBD even if it is given that node.
type withoutBacking struct{ *verifiedImage }

func (w withoutBacking) Read(offset int64, length int, use func([]byte)) error {
	const first, end = 8, 20 // the name's offset and length in the header
	return w.verifiedImage.Read(offset, length, func(data []byte) {
		for at := max(offset, first); at < min(offset+int64(length), end); at++ {
			data[at-offset] = 0
		}
		use(data)
	})
}

// Stream calls use with the verified content of the chain's top image from an offset on.
func (s Source) Stream(ctx context.Context, offset int64, use func(io.Reader) error) error {
	image, err := s.open(ctx, s.Chain.Images[0], nil)
	if err != nil {
		return err
	}
	defer image.close()
	return use(image.stream(offset))
}

// StreamSums is Stream for the sums of that image.
func (s Source) StreamSums(ctx context.Context, offset int64, use func(io.Reader) error) error {
	f, err := s.verifiedSums(ctx, s.Chain.Images[0])
	if err != nil {
		return err
	}
	return s.FS.Use(ctx, f, func(sums *hostfile.Handle) error { return use(io.NewSectionReader(sums, offset, f.Size-offset)) })
}

// open takes an optional cache.
func (s Source) open(ctx context.Context, l Link, cache *chunkCache) (*verifiedImage, error) {
	image := newVerifiedImage(nil, strings.NewReader(""), max(l.Size, l.File.Size), lazy.Value(func() error {
		if s.Images != nil {
			return Damaged(l.name(), "the off-site copy of "+l.name(), WrongChecksum)
		}
		return s.markIfUnchanged(ctx, l, mismatch(l.File.Path))
	}))
	if s.Salvage {
		image.lost = make(blockBits, len(image.seen))
	}

	err := s.openSums(ctx, l, image)
	if err != nil && (!s.Salvage || isUnknown(ctx, err)) {
		return nil, err
	}
	if err != nil {
		s.Lost(fmt.Sprintf("%s is not verified: %v", l.name(), err))
	}
	if err := s.openData(ctx, l, image, cache); err != nil {
		image.close()
		return nil, err
	}
	return image, nil
}

func (s Source) openSums(ctx context.Context, l Link, image *verifiedImage) error {
	switch {
	case s.Unverified:
		return nil
	case l.Blocks == "" && l.SHA256 == "":
		return refuse("the manifest with its checksums is damaged")
	case l.Blocks == "": // version 1
		return s.mark(ctx, l.name(), s.verifyImage(ctx, l))
	}
	f, err := s.verifiedSums(ctx, l)
	if err != nil {
		return err
	}
	sums, err := s.FS.Open(ctx, f)
	if err != nil {
		return err
	}
	image.handles = append(image.handles, sums)
	image.sums = s.reader(ctx, SumsName(l.ID, l.Disk), sums)
	return nil
}

func (s Source) openData(ctx context.Context, l Link, image *verifiedImage, cache *chunkCache) (err error) {
	if s.Images != nil {
		image.data, err = s.Images(l.name(), l.File.Size)
		return err
	}
	file, err := s.FS.Open(ctx, l.File)
	if err != nil {
		return err
	}
	file.Direct()
	image.handles = append(image.handles, file)
	image.data = file
	if cache != nil {
		image.data = cache.reader(l.name(), file)
	}
	image.data = s.reader(ctx, l.name(), image.data)
	return nil
}

// markIfUnchanged records damage, unless a prune has changed the image while it was read without the directory's lock.
func (r Repo) markIfUnchanged(ctx context.Context, l Link, damage error) error {
	m, err := r.strict().loadAny(ctx, l.ID)
	if d, _ := m.Disk(l.Target); err != nil || d.Checksum != l.Checksum {
		return api.Errorf(api.KindInUse, "a prune has changed %s while it was read; repeat the command", l.File.Path)
	}
	return r.mark(ctx, l.name(), damage)
}
