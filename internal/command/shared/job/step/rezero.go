package step

import (
	"bytes"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"virtlvm/internal/base/directio"
	"virtlvm/internal/command/shared/job"
)

const (
	checkChunk    = 4 * mib
	checkedPrefix = "checked "
)

// EraseSteps is ZeroSteps for a device that an earlier job has zeroed up to from. Any program on any host may have written to
// that part since, so it is read, and zeroed again where necessary. The throttle does not limit those reads.
func EraseSteps(device, uuid string, from, size, throttle int64, discard bool) []job.Step {
	z := zero{volume: volume{device, uuid}, From: from, Size: size, Throttle: throttle, Discard: discard, Recheck: from > 0}
	return job.Steps("zeroing", commandLine("zero", z))
}

// recheck zeroes the chunks before From that contain data.
func (z zero) recheck(ctx context.Context, h Host, dev Device, buffer []byte) error {
	zeros := make([]byte, len(buffer))
	var reported time.Time
	for offset := int64(0); offset < z.From; offset += int64(len(buffer)) {
		if err := ctx.Err(); err != nil {
			return err
		}
		if time.Since(reported) >= syncInterval {
			h.report(fmt.Sprint(checkedPrefix, offset))
			reported = time.Now()
		}
		length := min(int64(len(buffer)), z.From-offset)
		if _, err := dev.ReadAt(buffer[:length], offset); err != nil {
			h.log(fmt.Errorf("cannot read %s at offset %d, so that part is zeroed again: %w", z.Path, offset, err))
		} else if bytes.Equal(buffer[:length], zeros[:length]) {
			continue
		}
		if err := dev.Zero(offset, length); err != nil {
			return err
		}
		if z.Throttle > 0 {
			h.Sleep(ctx, time.Duration(length*int64(time.Second)/mib/z.Throttle))
		}
	}
	if err := dev.Sync(); err != nil {
		return err
	}
	h.report(z.From)
	return nil
}

func (z zero) recheckIfResumed(ctx context.Context, h Host, dev Device) error {
	if !z.Recheck {
		return nil
	}
	return directio.WithBuffer(checkChunk, func(buffer []byte) error { return z.recheck(ctx, h, dev, buffer) })
}

// Checking reports whether the output of EraseSteps ends while it reads the zeroed part, and the offset that it has reached.
func Checking(out string) (offset int64, checking bool) {
	text, found := strings.CutPrefix(lastLine(out), checkedPrefix)
	offset, err := strconv.ParseInt(text, 10, 64)
	return offset, found && err == nil
}
