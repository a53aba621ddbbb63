package guestfiles

import (
	"context"
	"fmt"
	"io"
)

// Relay passes the answers of a Reader to the Client, until either fails.
//
// A kernel hides some read errors: it skips an unreadable block of a directory, for example. An answer is therefore worth nothing
// once a read has failed. Damage cancels ctx before the appliance learns of it, so no frame that depends on it passes. intact is
// asked before an answer ends, and returns an error if reads can have failed for another reason.
func Relay(ctx context.Context, answers io.Reader, client io.Writer, intact func() error) error {
	for {
		f, err := readFrame(answers)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return fmt.Errorf("libguestfs has ended unexpectedly: %w; repeat the command", err)
		}
		if f.kind != frameData {
			if err := intact(); err != nil {
				return err
			}
		}
		if err := f.write(client); err != nil {
			return err
		}
	}
}

// End tells the Client why its session has ended.
func End(client io.Writer, reason error) error { return errorFrame(frameEnded, reason).write(client) }
