package client

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"virtlvm/internal/api"
)

// errBroken means that the connection broke after a request was sent.
var errBroken = errors.New("the connection broke")

// explain turns a connection failure into an *api.Error with a remedy. changed means that a request which changes state
// may have been sent; its outcome is then unknown. Otherwise the daemon is unreachable.
func (d *pool) explain(ctx context.Context, changed bool, err error) error {
	if dial, ok := errors.AsType[*dialError](err); ok && ctx.Err() == nil {
		return dial.explain()
	}
	why := "closed the connection"
	switch {
	case errors.Is(ctx.Err(), context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded):
		why = "did not respond in time"
	case errors.Is(ctx.Err(), context.Canceled):
		why = "had not responded when the request was interrupted"
	}
	if !changed {
		return api.Errorf(api.KindUnreachable, "virtlvmd%s %s; see `systemctl status virtlvmd`%s", d.where, why, d.where)
	}
	return api.WrapError(api.KindUnknown, fmt.Sprintf("virtlvmd%s %s, so the outcome is unknown and the operation may still be running; see `virtlvm command list --all`", d.where, why), errBroken)
}

func (e *dialError) explain() error {
	var typed *api.Error
	switch {
	case errors.As(e.err, &typed):
		return typed
	case errors.Is(e.err, fs.ErrPermission):
		return api.Errorf(api.KindForbidden, "permission denied on %s: run as root or as a member of the group virtlvm", e.socket)
	case errors.Is(e.err, fs.ErrNotExist):
		return api.Errorf(api.KindUnreachable, "virtlvmd cannot be reached: %s does not exist; run `systemctl start virtlvmd.socket virtlvmd.service`", e.socket)
	case errors.Is(e.err, syscall.ECONNREFUSED):
		return api.Errorf(api.KindUnreachable, "virtlvmd cannot be reached: connection refused on %s; run `systemctl restart virtlvmd.socket virtlvmd.service`", e.socket)
	}
	return api.Errorf(api.KindUnreachable, "virtlvmd cannot be reached: %v; see `systemctl status virtlvmd.socket virtlvmd.service`", e.Error())
}
