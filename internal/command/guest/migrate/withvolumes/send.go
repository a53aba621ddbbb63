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
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// streams is the number of chunks in transit.
const streams = 4

// reader returns a range of an image as the destination is to store it.
type reader func(offset, length int64) ([]byte, error)

// origin is the image that is being sent.
type origin struct {
	read reader
	used *storage.InUse // nil if all of it counts
}

// send continues the current image for about a second, or seals it once all of it has been sent. It updates the
// checkpoint with what the destination has confirmed, even if it then fails.
func (k Mover) send(ctx context.Context, cmd command.Command, plan Plan, progress *checkpoint) error {
	if err := k.checkSources(ctx, cmd, plan); err != nil {
		return err
	}

	img := plan.Images[progress.Image]
	req := request{Key: cmd.Key, Copy: img.Copy, Create: !progress.Created}
	read := k.sourceReader(ctx, img)
	if img.Copy.Mirrored { // QEMU sends the data later
		empty, err := readEmptyImage(k.workspace(cmd).emptyImage(progress.Image), img.Layer.Format)
		if err != nil {
			return err
		}
		req.Copy.Length = int64(len(empty))
		read = func(offset, length int64) ([]byte, error) { return empty[offset:][:length], nil }
	}

	if progress.Created && progress.Offset >= req.Copy.Length {
		if err := callSeal.Send(ctx, k.peers(), plan.To, req); err != nil {
			return err
		}
		*progress = checkpoint{Image: progress.Image + 1}
		return nil
	}

	if err := callOpen.Send(ctx, k.peers(), plan.To, req); err != nil {
		return err
	}
	progress.Created = true

	used, err := k.inUse(ctx, k.workspace(cmd), progress.Image, img)
	if err != nil {
		return err
	}
	began := k.Now()
	for progress.Offset < req.Copy.Length && k.Now().Sub(began) < time.Second {
		if err := k.sendBatch(ctx, plan, req, origin{read, used}, progress); err != nil {
			return err
		}
	}
	return nil
}

// readEmptyImage returns the bytes to send for a disk that QEMU will fill.
func readEmptyImage(path, format string) ([]byte, error) {
	empty, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if format == storage.Raw {
		return empty, nil
	}
	// The file can end within its last table, and a volume contains old data from there on.
	return padded(empty, copyplan.RoundUp(int64(len(empty)), managedlv.Mebibyte)), nil
}

// sourceReader returns a reader that pads the source with zeros, and gives an overlay the path that its backing image has
// on the destination.
func (k Mover) sourceReader(ctx context.Context, img image) reader {
	hasBackingPath := len(img.Below) > 0 && img.Below[0].Path != ""
	return func(offset, length int64) ([]byte, error) {
		data, err := k.readSource(ctx, img, offset, length)
		if err != nil {
			return nil, err
		}
		if offset == 0 && hasBackingPath {
			if err := storage.SetBacking(data, img.Below[0].Path); err != nil {
				return nil, err
			}
		}
		return padded(data, length), nil
	}
}

// readSource returns the part of a range that lies within the source.
func (k Mover) readSource(ctx context.Context, img image, offset, length int64) ([]byte, error) {
	length = min(length, img.Copy.Size-offset)
	if length <= 0 {
		return nil, nil
	}

	var data []byte
	var err error
	if img.managed() {
		data, err = storage.Read(ctx, device(k.Deps, img.ID), storage.Range{Offset: offset, Length: length})
	} else {
		data, err = k.Files.Read(ctx, img.File, offset, length)
	}
	if err != nil {
		return nil, err
	}

	if int64(len(data)) < length {
		return nil, fmt.Errorf("cannot read %s: %w", img.name(), io.ErrUnexpectedEOF)
	}
	return data, nil
}

// sendBatch sends the next chunks concurrently, and then waits as long as the bandwidth limit requires. The checkpoint
// advances only if all of them have arrived.
func (k Mover) sendBatch(ctx context.Context, plan Plan, req request, from origin, progress *checkpoint) error {
	isLimited := plan.Bandwidth > 0
	bytesPerSecond := plan.Bandwidth * managedlv.Mebibyte
	batchSize := int64(streams)
	if isLimited {
		batchSize = min(streams, 1+bytesPerSecond/chunkSize)
	}

	errs := make([]error, batchSize)
	var senders sync.WaitGroup
	var bytesSent atomic.Int64
	began := k.Now()
	offset := progress.Offset
	for i := 0; i < len(errs) && offset < req.Copy.Length; i++ {
		part := req
		part.Chunk = chunk{Offset: offset, Length: min(chunkSize, req.Copy.Length-offset)}
		offset += part.Chunk.Length
		senders.Go(func() {
			errs[i] = k.sendChunk(ctx, plan.To, &part, from)
			bytesSent.Add(int64(len(part.Chunk.Data)))
		})
	}
	senders.Wait()
	if err := cmp.Or(errs...); err != nil { // the first one
		return err
	}
	progress.Offset = offset

	if isLimited {
		due := time.Duration(bytesSent.Load() * int64(time.Second) / bytesPerSecond)
		wait.Sleep(ctx, due-k.Now().Sub(began))
	}
	return ctx.Err()
}

// sendChunk reads the request's chunk, fills in its data and checksum, and sends it. Zeros, and a chunk that is only
// compared, are sent without data.
func (k Mover) sendChunk(ctx context.Context, host string, req *request, from origin) error {
	data, err := from.read(req.Chunk.Offset, req.Chunk.Length)
	if err != nil {
		return err
	}

	if from.used != nil {
		ranges := from.used.Within(storage.Range{Offset: req.Chunk.Offset, Length: req.Chunk.Length})
		if req.Copy.Exists {
			part := bytes.Clone(data)
			storage.KeepOnly(part, req.Chunk.Offset, ranges)
			req.Chunk.Part = &chunkPart{Ranges: ranges, Sum: checksum(part)}
		} else {
			storage.KeepOnly(data, req.Chunk.Offset, ranges)
		}
	}

	if !req.Copy.Exists {
		onlyZeros := bytes.Count(data, []byte{0}) == len(data)
		isSparseFile := req.Copy.Volume == "" && !req.Copy.Mirrored
		if onlyZeros && isSparseFile {
			return nil // the file remains sparse
		}
		if !onlyZeros {
			req.Chunk.Data = data
		}
	}

	req.Chunk.Sum = checksum(data)
	return callWrite.Send(ctx, k.peers(), host, *req)
}

// checkSources fails if an image that this host sends may have changed since the plan.
func (k Mover) checkSources(ctx context.Context, cmd command.Command, plan Plan) error {
	_, running, err := k.Local().Find(plan.Guest)
	if err != nil {
		return err
	}
	wasRunning := !plan.Offline
	if running != wasRunning {
		return refuse.InUse("the guest was started or stopped during the copy; repeat the command")
	}

	for _, img := range plan.Images {
		if img.Copy.Mirrored {
			continue
		}
		if !img.managed() {
			if err := k.checkSourceFile(ctx, img); err != nil {
				return err
			}
			continue
		}
		if !k.Locking().Holds(activation.Owner{Key: cmd.Key}, model.Volume{ID: img.ID}) {
			return refuse.InUse("the lock of %s was lost during the copy; repeat the command", img.name())
		}
	}
	return nil
}

// checkSourceFile fails if a source file has changed since the plan, or is in use. Other guests may use a template.
func (k Mover) checkSourceFile(ctx context.Context, img image) error {
	if err := k.Files.Unchanged(ctx, img.File); err != nil {
		return err
	}
	if img.Copy.Template {
		return nil
	}
	return k.Files.Unlocked(ctx, img.File)
}
