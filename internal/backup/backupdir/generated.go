package backupdir

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"sync"

	"virtlvm/internal/disk/qcow2"
)

// Generated is an image that is never stored here. Its header comes last, so it is generated once for that and its sums,
// and again for its content.
type Generated struct {
	Checksum
	// Sums is an unlinked file, which the caller closes.
	Sums  *os.File
	head  firstBlock
	write func(qcow2.Output) error
}

// firstBlock discards an image, but keeps the final form of its first block.
type firstBlock []byte

func (*firstBlock) Write(data []byte) (int, error) { return len(data), nil }

func (b *firstBlock) WriteAt(data []byte, _ int64) (int, error) {
	*b = slices.Clone(data)
	return len(data), nil
}

// Generate calls write, which must produce the same image every time.
func Generate(write func(qcow2.Output) error) (*Generated, error) {
	sums, err := os.CreateTemp("/var/tmp", "virtlvm-sums-")
	if err != nil {
		return nil, err
	}
	g, hash := &Generated{Sums: sums, write: write}, sha256.New()
	if err = os.Remove(sums.Name()); err == nil {
		g.Size, err = writeWithSums(&g.head, sums, write)
	}
	if err == nil {
		_, err = io.Copy(hash, io.NewSectionReader(sums, 0, math.MaxInt64))
	}
	if err != nil {
		return nil, errors.Join(err, sums.Close())
	}
	g.Blocks = fmt.Sprintf("%x", hash.Sum(nil))
	return g, nil
}

// Stream calls use with the content from an offset on. A block that differs from the first time is an error.
func (g *Generated) Stream(offset int64, use func(io.Reader) error) error {
	from, to := io.Pipe()
	var writer sync.WaitGroup
	defer writer.Wait()
	defer from.Close()
	writer.Go(func() { to.CloseWithError(g.write(streamOutput{to})) })
	if _, err := io.CopyN(io.Discard, from, int64(len(g.head))); err != nil {
		return err
	}
	content := io.MultiReader(bytes.NewReader(g.head), from)
	if _, err := io.CopyN(io.Discard, content, offset); err != nil {
		return err
	}
	image := newVerifiedImage(sequential{content}, g.Sums, g.Size, func() error {
		return errors.New("the full image has changed during its upload")
	})
	return use(image.stream(offset))
}

// streamOutput ignores the header, which is known.
type streamOutput struct{ io.Writer }

func (streamOutput) WriteAt(data []byte, _ int64) (int, error) { return len(data), nil }

// sequential serves reads that follow each other.
type sequential struct{ io.Reader }

func (s sequential) ReadAt(data []byte, _ int64) (int, error) { return io.ReadFull(s, data) }
