package step

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"virtlvm/internal/base/directio"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

const (
	imageChunk   = 2 * mib
	imageWorkers = 8
	holeSize     = 64 << 10 // the smallest run of zeros that is left as a hole in a file
)

// ImageCopy copies an idle qcow2 image without opening it, so that its encryption, snapshots and bitmaps remain. Everything
// keeps its offset, and nothing is read into the copy that is not storage.InUse.
type ImageCopy struct {
	From ImagePlace `json:"from"`
	To   ImagePlace `json:"to"`   // a file must be empty
	Size int64      `json:"size"` // of From, in bytes
	// Start is the offset at which a Verification begins.
	Start     int64 `json:"start,omitempty"`
	Bandwidth int64 `json:"bandwidth,omitempty"` // MiB/s; 0 for no limit
}

type (
	copyImage    struct{ ImageCopy }
	compareImage struct{ ImageCopy }
)

// Steps returns the steps that copy the image and verify the copy. length is the number of bytes for their progress.
func (c ImageCopy) Steps(length int64) []job.Step {
	copying := job.Step{Argv: commandLine("copy-image", copyImage{c}), Phase: phaseCopying, Bytes: length}
	return []job.Step{copying, c.Verification(length)}
}

// Verification returns the step that fails unless To has the image.
func (c ImageCopy) Verification(length int64) job.Step {
	c.Bandwidth = 0
	return job.Step{Argv: commandLine("compare-image", compareImage{c}), Phase: phaseVerifying, Bytes: length}
}

// imagePart is an aligned range of an image. Its data has zeros outside the used ranges.
type imagePart struct {
	storage.Range
	used []storage.Range
	last bool

	data  []byte
	spare []byte // a buffer of the same size
}

func (s copyImage) run(ctx context.Context, h Host) error {
	to, err := s.To.open(ctx, h, true)
	if err != nil {
		return err
	}
	defer to.close()

	write := to.writeAll
	if s.To.isFile() {
		write = to.writeSparse
	}
	if err := s.eachPart(ctx, h, write); err != nil {
		return err
	}
	return to.Sync()
}

func (s compareImage) run(ctx context.Context, h Host) error {
	to, err := s.To.open(ctx, h, false)
	if err != nil {
		return err
	}
	defer to.close()

	return s.eachPart(ctx, h, func(p imagePart) error {
		if err := to.readPadded(p.spare, p.Offset); err != nil {
			return err
		}
		storage.KeepOnly(p.spare, p.Offset, p.used)
		if !bytes.Equal(p.data, p.spare) {
			return fmt.Errorf("the copy differs from the image after offset %d", p.Offset)
		}
		return nil
	})
}

// eachPart reads the used parts of the source, passes them to concurrent calls of visit, and reports the progress.
func (c ImageCopy) eachPart(ctx context.Context, h Host, visit func(imagePart) error) error {
	from, err := c.From.openSource(ctx, h)
	if err != nil {
		return err
	}
	defer from.close()
	image, err := storage.ReadInUse(from.read, c.Size)
	if err != nil {
		return fmt.Errorf("cannot read the source: %w", err)
	}

	buffers := make(chan []byte, imageWorkers)
	for range imageWorkers {
		buffers <- nil // allocated on first use
	}
	workers, working := errgroup.WithContext(ctx)
	began := time.Now()
	var transferred, percent int64
	for offset := int64(0); offset < image.End && working.Err() == nil; offset += imageChunk {
		part, needed := partAt(image, offset, c.Start)
		if !needed {
			continue
		}
		buffer := <-buffers
		if buffer == nil {
			buffer = hostfile.Buffer(2 * imageChunk)
		}
		part.data = buffer[:part.Length]
		part.spare = buffer[imageChunk:][:part.Length]
		workers.Go(func() error {
			defer func() { buffers <- buffer }()
			if err := from.readPadded(part.data, part.Offset); err != nil {
				return err
			}
			storage.KeepOnly(part.data, part.Offset, part.used)
			return visit(part)
		})

		if now := offset * 100 / image.End; now > percent {
			percent = now
			qemuimg.Report(h.Stdout, float64(percent)/100)
		}
		transferred += part.Length
		if c.Bandwidth > 0 {
			due := time.Duration(float64(transferred) / mib / float64(c.Bandwidth) * float64(time.Second))
			h.Sleep(working, due-time.Since(began))
		}
	}
	if err := workers.Wait(); err != nil {
		return err
	}
	h.report("") // ends the percentages
	return ctx.Err()
}

// partAt returns the used part of the chunk at an offset, without what lies before start. The last part reaches the end of
// the image, to give a file its length.
func partAt(image storage.InUse, offset, start int64) (part imagePart, needed bool) {
	chunk := storage.Range{Offset: max(offset, start)}
	chunk.Length = min(offset+imageChunk, image.End) - chunk.Offset
	if chunk.Length <= 0 {
		return part, false
	}
	part.used = image.Within(chunk)
	part.last = chunk.End() == image.End

	switch {
	case part.last:
		part.Range = aligned(chunk.Offset, chunk.End())
	case len(part.used) > 0:
		part.Range = aligned(part.used[0].Offset, part.used[len(part.used)-1].End())
	}
	return part, part.Length > 0
}

// aligned returns the whole blocks that contain the bytes from start up to end.
func aligned(start, end int64) storage.Range {
	start -= start % directio.Block
	blocks := (end - start + directio.Block - 1) / directio.Block
	return storage.Range{Offset: start, Length: blocks * directio.Block}
}
