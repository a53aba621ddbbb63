package withvolumes

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// streams is the number of chunks in transit.
const streams = 4

// reader returns a range of an image as the destination is to store it.
type reader func(offset, length int64) ([]byte, error)

// send continues the current image for about a second.
func (k Mover) send(ctx context.Context, c command.Command, p Plan, at *checkpoint) error {
	if err := k.checkSources(ctx, c, p); err != nil {
		return err
	}
	im := p.Images[at.Image]
	q := request{Key: c.Key, Copy: im.Copy, Create: !at.Created}
	read := k.readerOf(ctx, im)
	if im.Copy.Mirrored {
		empty, err := os.ReadFile(k.workspace(c).emptyImage(at.Image))
		if err != nil {
			return err
		}
		// The file can end within its last table, and a volume contains old data from there on.
		q.Copy.Length = deps.RoundUp(int64(len(empty)), deps.Mebibyte)
		if im.Layer.Format == deps.FormatRaw {
			q.Copy.Length = int64(len(empty))
		}
		empty = padded(empty, q.Copy.Length)
		read = func(offset, length int64) ([]byte, error) { return empty[offset:][:length], nil }
	}
	if at.Created && at.Offset >= q.Copy.Length {
		err := callSeal.Send(ctx, k.peers(), p.To, q)
		if err == nil {
			*at = checkpoint{Image: at.Image + 1}
		}
		return err
	}
	err := callOpen.Send(ctx, k.peers(), p.To, q)
	at.Created = at.Created || err == nil
	for began := k.Now(); err == nil && at.Offset < q.Copy.Length && k.Now().Sub(began) < time.Second; {
		err = k.sendBatch(ctx, p, q, read, at)
	}
	return err
}

func (k Mover) readerOf(ctx context.Context, im image) reader {
	return func(offset, length int64) (data []byte, err error) {
		stored := min(length, im.Copy.Size-offset)
		switch {
		case stored <= 0:
		case im.managed():
			data, err = storage.Read(ctx, device(k.Deps, im.ID), storage.Range{Offset: offset, Length: stored})
		default:
			data, err = k.Files.Read(ctx, im.File, offset, stored)
		}
		if err == nil && int64(len(data)) < stored {
			err = fmt.Errorf("cannot read %s: %w", im.name(), io.ErrUnexpectedEOF)
		}
		if err == nil && offset == 0 && len(im.Below) > 0 && im.Below[0].Path != "" {
			err = storage.SetBacking(data, im.Below[0].Path)
		}
		return padded(data, length), err
	}
}

// sendBatch sends the next chunks concurrently, and then waits as long as the bandwidth limit requires.
func (k Mover) sendBatch(ctx context.Context, p Plan, q request, read reader, at *checkpoint) error {
	errs := make([]error, streams)
	if p.Bandwidth > 0 {
		errs = errs[:min(streams, 1+p.Bandwidth*deps.Mebibyte/chunkSize)]
	}
	var all sync.WaitGroup
	var sent atomic.Int64
	began, next := k.Now(), at.Offset
	for i := 0; i < len(errs) && next < q.Copy.Length; i++ {
		part := q
		part.Chunk = chunk{Offset: next, Length: min(chunkSize, q.Copy.Length-next)}
		next += part.Chunk.Length
		all.Go(func() {
			errs[i] = k.sendChunk(ctx, p.To, &part, read)
			sent.Add(int64(len(part.Chunk.Data)))
		})
	}
	all.Wait()
	if err := cmp.Or(errs...); err != nil {
		return err
	}
	if at.Offset = next; p.Bandwidth > 0 {
		wait.Sleep(ctx, time.Duration(sent.Load()*int64(time.Second)/(p.Bandwidth*deps.Mebibyte))-k.Now().Sub(began))
	}
	return ctx.Err()
}

func (k Mover) sendChunk(ctx context.Context, host string, q *request, read reader) error {
	data, err := read(q.Chunk.Offset, q.Chunk.Length)
	switch {
	case err != nil:
		return err
	case q.Copy.Exists:
	case bytes.Count(data, []byte{0}) < len(data):
		q.Chunk.Data = data
	case q.Copy.Volume == "" && !q.Copy.Mirrored:
		return nil // the file remains sparse
	}
	q.Chunk.Sum = checksum(data)
	return callWrite.Send(ctx, k.peers(), host, *q)
}

// checkSources fails if an image that this host sends may have changed since the plan.
func (k Mover) checkSources(ctx context.Context, c command.Command, p Plan) error {
	switch _, running, err := k.Local().Find(p.Guest); {
	case err != nil:
		return err
	case running == p.Offline:
		return deps.InUse("the guest was started or stopped during the copy; repeat the command")
	}
	for _, im := range p.Images {
		switch {
		case im.Copy.Mirrored:
		case !im.managed():
			if err := k.Files.Unchanged(ctx, im.File); err != nil {
				return err
			}
			if im.Copy.Template {
				continue
			}
			if err := k.Files.Unlocked(ctx, im.File); err != nil {
				return err
			}
		case !k.Holds(activation.Work{Key: c.Key}, model.Volume{ID: im.ID}):
			return deps.InUse("the lock of %s was lost during the copy; repeat the command", im.name())
		}
	}
	return nil
}
