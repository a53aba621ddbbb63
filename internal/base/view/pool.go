package view

import (
	"context"
	"maps"
	"sync"
	"time"
)

const (
	// poolLife is how long after its first request a view takes further ones.
	poolLife = 5 * time.Second
	// maxPooled bounds the memory that the views of a Pool can take. Beyond it, requests share nothing.
	maxPooled = 16
)

// Pool keeps the views that several requests share. The zero value is empty, and it is safe for concurrent use.
type Pool struct {
	mu   sync.Mutex
	open map[poolKey]pooled
}

type poolKey struct{ caller, token string }

type pooled struct {
	view  *View
	began time.Time
}

// Share returns the view of a caller's recent requests with a token, or else fresh. An empty token shares nothing.
func (p *Pool) Share(caller, token string, fresh *View) *View {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.open, func(_ poolKey, old pooled) bool { return time.Since(old.began) >= poolLife })
	key := poolKey{caller, token}
	if known, found := p.open[key]; found {
		return known.view
	}
	if token == "" || len(p.open) >= maxPooled {
		return fresh
	}
	if p.open == nil {
		p.open = map[poolKey]pooled{}
	}
	p.open[key] = pooled{fresh, time.Now()}
	return fresh
}

// JoinBatch returns a context with the view of a batch, or ctx if the token is empty. A batch consists of previews, which change
// nothing. A command that is submitted has a view of its own, and makes its plan again.
func (p *Pool) JoinBatch(ctx context.Context, caller, token string) context.Context {
	if token == "" {
		return ctx
	}
	return With(ctx, p.Share(caller, token, &View{batch: token}))
}

// BatchOf returns the token of the batch whose view a context has, or "".
func BatchOf(ctx context.Context) string {
	if v := Of(ctx); v != nil {
		return v.batch
	}
	return ""
}

// ReadInBatch is Read for what only the previews of a batch may share, such as the answers of other hosts. Anywhere else, it calls read.
func ReadInBatch[T any](ctx context.Context, key any, read func() (T, error)) (T, error) {
	if BatchOf(ctx) == "" {
		return read()
	}
	return Read(ctx, key, Stamp{}, read)
}
