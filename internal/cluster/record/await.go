package record

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/engine/activation"
)

// Await is Open for a command, which waits briefly while another one has the record.
func (s Store) Await(ctx context.Context, w activation.Owner, uuid, name, vg string) (*Writer, error) {
	var writer *Writer
	err := wait.Briefly(ctx, "the record of the guest", func() (obstacle string, err error) {
		writer, err = s.Open(ctx, w, uuid, name, vg)
		return s.Obstacle(ctx, uuid, err), err
	})
	return writer, err
}

// Obstacle describes for wait.Briefly what has kept Open from the record of a guest. It returns "" unless waiting can help. Each
// command that writes the record makes it a new obstacle.
func (s Store) Obstacle(ctx context.Context, uuid string, openErr error) string {
	if !Contended(openErr, uuid) {
		return ""
	}
	current, err := s.Read(ctx, uuid, "")
	tolerate.Log(ctx, "read a locked guest record", err) // that only shortens the wait
	return fmt.Sprint(current.Generation, openErr)
}

// Contended reports whether Open has failed because somebody else holds, creates, moves or removes the record of a guest. The error
// can be that of LVM, which has only a text.
func Contended(err error, uuid string) bool {
	if err == nil {
		return false
	}
	isAboutRecord := strings.Contains(err.Error(), model.RecordLV(uuid))
	wasRemoved := isAboutRecord && api.KindOf(err) == api.KindNotFound
	wasCreated := isAboutRecord && strings.Contains(err.Error(), "already exists")
	return Locked(err) || errors.Is(err, ErrMoved) || wasRemoved || wasCreated
}
