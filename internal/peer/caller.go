package peer

import (
	"context"
	"net/http"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
)

const (
	// callBackTimeout bounds the delay of a request from a host that cannot be called back.
	callBackTimeout = 3 * time.Second
	// callBackPause is how long such a host is not tried again.
	callBackPause = time.Minute
)

// CheckCaller refuses a host whose release is earlier than api.OldestPeer. Its requests do not differ from those of that
// release, so it is called back. If that fails, the last version that it has shown decides: a fault in one direction must not
// cut off a supported host.
func (p *Peers) CheckCaller(ctx context.Context, name string) error {
	l, err := p.link(name)
	if err != nil {
		tolerate.Log(ctx, "determine the release of "+name, err)
		return nil
	}

	if failedAt := l.callBackFailed.Load(); failedAt == nil || time.Since(*failedAt) > callBackPause {
		l.callBack(ctx)
	}
	if shown := l.version.Load(); shown != nil {
		return shown.CheckRelease(name)
	}
	return nil
}

// callBack updates the version of a host. A connection ends with the daemon, so one that still works has shown the present one.
func (l *link) callBack(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, callBackTimeout)
	defer cancel()
	defer l.rest()
	_, err := l.send(limited, http.MethodGet, api.RouteVersion, nil)
	if err == nil || api.Answered(err) || ctx.Err() != nil {
		return
	}

	tolerate.Log(ctx, "determine the release of "+l.name, err)
	now := time.Now()
	l.callBackFailed.Store(&now)
}
