package access

import (
	"context"
	"io"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
)

// RecheckInterval is how often the grant behind an open console is checked, which notices a removed tag.
const RecheckInterval = 30 * time.Second

// CallRecheck has a host close the consoles whose grants are gone.
var CallRecheck = api.PeerCall[api.None, api.None]{Path: "/v1/peer/access/recheck", MaxBody: api.MaxSmallRequest}

// Consoles are those that delegates have open on the guests of this host. The zero value is ready, and safe for concurrent use.
type Consoles struct {
	open sync.Map // with keys of type *console
}

type console struct {
	io.ReadWriteCloser
	check  func(context.Context) error
	forget func()
}

func (c *console) Close() error {
	c.forget()
	return c.ReadWriteCloser.Close()
}

// closeUnlessAllowed also closes a console whose grant cannot be read.
func (c *console) closeUnlessAllowed(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, RecheckInterval)
	defer cancel()
	if refusal := c.check(ctx); refusal != nil {
		tolerate.Log(ctx, "keep the console of a delegate open", refusal)
		tolerate.Log(ctx, "close a console", c.Close())
	}
}

// Open opens a console that lasts only as long as check succeeds. The stream outlives ctx.
func (all *Consoles) Open(
	ctx context.Context, check func(context.Context) error, open func() (io.ReadWriteCloser, error),
) (io.ReadWriteCloser, error) {
	if err := check(ctx); err != nil {
		return nil, err
	}
	stream, err := open()
	if err != nil {
		return nil, err
	}

	watching, stop := context.WithCancel(context.WithoutCancel(ctx))
	c := &console{ReadWriteCloser: stream, check: check}
	c.forget = func() {
		stop()
		all.open.Delete(c)
	}
	all.open.Store(c, true)
	if err := check(view.New(ctx)); err != nil { // a revocation in between has not found it
		tolerate.Log(ctx, "close a console", c.Close())
		return nil, err
	}
	go c.watch(watching)
	return c, nil
}

func (c *console) watch(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(RecheckInterval):
			c.closeUnlessAllowed(view.New(ctx))
		}
	}
}

// Recheck answers CallRecheck.
func (all *Consoles) Recheck(ctx context.Context, _ string, _ api.None) (api.None, error) {
	ctx = view.New(context.WithoutCancel(ctx)) // a caller that gives up must not end the consoles of others
	for c := range all.open.Range {
		c.(*console).closeUnlessAllowed(ctx)
	}
	return api.None{}, nil
}
