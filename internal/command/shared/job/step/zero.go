package step

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"virtlvm/internal/command/shared/job"
)

// ZeroUnit is the size of the first chunk that is zeroed without a throttle, in bytes.
const ZeroUnit = 256 * mib

const (
	mib          = 1 << 20
	minChunk     = ZeroUnit / 4
	maxChunk     = 32 * ZeroUnit // bounds the delay of a stop if the device slows down
	syncInterval = time.Second
)

type zero struct {
	volume
	From     int64 `json:"from"`
	Size     int64 `json:"size"`
	Throttle int64 `json:"throttle"`
	Discard  bool  `json:"discard"`
	Recheck  bool  `json:"recheck,omitempty"` // see EraseSteps
}

// ZeroSteps returns the steps that zero a device from an offset up to size and then optionally discard it. uuid is
// its device-mapper UUID; throttle is in MiB/s, or 0 for no limit.
//
// The job prints its offset about once a second and when it ends. Everything below a printed offset has been synced.
func ZeroSteps(device, uuid string, from, size, throttle int64, discard bool) []job.Step {
	return job.Steps("zeroing", commandLine("zero", zero{volume{device, uuid}, from, size, throttle, discard, false}))
}

func (z zero) run(ctx context.Context, h Host) error {
	if z.From < 0 || z.From > z.Size {
		return fmt.Errorf("cannot zero %s: offset %d is outside its %d bytes", z.Path, z.From, z.Size)
	}
	dev, err := h.Devices.Open(z.Path, z.UUID)
	if err != nil {
		return err
	}
	defer func() { _ = dev.Close() }()
	if err := z.recheckIfResumed(ctx, h, dev); err != nil {
		return err
	}
	if err := z.fill(ctx, h, dev); err != nil || !z.Discard {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return dev.Discard(0, z.Size)
}

func (z zero) fill(ctx context.Context, h Host, dev Device) error {
	chunk, limit := int64(ZeroUnit), int64(maxChunk)
	var pace, unsynced time.Duration // pace is the minimum duration of a chunk
	if z.Throttle > 0 {
		mibs := min(z.Throttle, ZeroUnit/mib)
		chunk, limit, pace = mibs*mib, mibs*mib, time.Duration(mibs*int64(time.Second)/z.Throttle)
	}
	offset := z.From
	checkpoint := func() error {
		err := dev.Sync()
		if err == nil {
			h.report(offset)
			unsynced = 0
		}
		return err
	}
	for offset < z.Size {
		start, length := time.Now(), min(chunk, z.Size-offset)
		err := ctx.Err()
		if err == nil {
			err = dev.Zero(offset, length)
		}
		if err != nil {
			return errors.Join(err, checkpoint())
		}
		offset += length
		if unsynced += max(time.Since(start), pace); unsynced >= syncInterval || offset == z.Size {
			// A failed sync is never retried: the kernel reports a write error only once.
			if err := checkpoint(); err != nil {
				return err
			}
		}
		elapsed := time.Since(start)
		chunk = min(nextChunk(chunk, elapsed), limit)
		h.Sleep(ctx, pace-elapsed)
	}
	return nil
}

// nextChunk aims at one second per chunk, because a chunk in progress cannot be interrupted.
func nextChunk(chunk int64, elapsed time.Duration) int64 {
	switch {
	case elapsed <= time.Second/8:
		return chunk * 8
	case elapsed < time.Second/2:
		return chunk * 2
	case elapsed > 2*time.Second && chunk > minChunk:
		return chunk / 2
	}
	return chunk
}

// LastOffset returns the last offset in the output of a zero step, or 0 if it is missing or exceeds size.
func LastOffset(out string, size int64) int64 {
	at, err := strconv.ParseInt(lastLine(out), 10, 64)
	if err != nil || at < 0 || at > size {
		return 0
	}
	return at
}

// lastLine returns the last complete line.
func lastLine(out string) string {
	end := strings.LastIndexByte(out, '\n')
	if end < 0 {
		return ""
	}
	return out[strings.LastIndexByte(out[:end], '\n')+1 : end]
}
