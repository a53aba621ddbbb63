package client

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"virtlvm/internal/api"
)

// Cluster sends requests to the first of its hosts that answers. It is safe for concurrent use.
type Cluster struct {
	Hosts []Host
	// Timeout limits a request to one host.
	Timeout time.Duration

	latest atomic.Int64 // index of the host that has answered last
}

// Host is a member of a Cluster.
type Host struct {
	Name string // as it was specified; empty for this host
	*Client
	done func()
}

// SplitHosts reads a list of hosts, such as that in VIRTLVM_HOST.
func SplitHosts(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ' ' })
}

// NewCluster takes addresses for api.ParseTarget. Without any, it uses a local socket, as New does. It opens no connection.
func NewCluster(addresses []string, socket string) (*Cluster, error) {
	c := &Cluster{Timeout: 3 * time.Minute} // a lock operation can wait for sanlock
	for _, address := range addresses {
		target, err := api.ParseTarget(address)
		if err != nil {
			c.Close()
			return nil, err
		}
		conn, done := Reach(target)
		c.Hosts = append(c.Hosts, Host{address, conn, done})
	}
	if len(addresses) == 0 {
		conn := New(Options{Socket: socket, CheckRelease: true})
		c.Hosts = []Host{{"", conn, conn.Close}}
	}
	return c, nil
}

// Close ends all connections.
func (c *Cluster) Close() {
	for _, h := range c.Hosts {
		h.done()
	}
}

// IsAnswer reports whether another host would return the same error.
func IsAnswer(err error) bool {
	if _, refused := errors.AsType[*api.RefusedRelease](err); refused {
		return false
	}
	kinds := []api.Kind{api.KindBadRequest, api.KindNotFound, api.KindOutOfScope, api.KindHeld, api.KindInUse, api.KindUnsupported}
	return err == nil || slices.Contains(kinds, api.KindOf(err))
}

// Ask sends a request that changes nothing.
func Ask[T any](ctx context.Context, c *Cluster, request func(Host, context.Context) (T, error)) (none T, _ error) {
	first := int(c.latest.Load())
	var failures []error
	for n := range c.Hosts {
		i := (first + n) % len(c.Hosts)
		limited, cancel := context.WithTimeout(ctx, c.Timeout)
		answer, err := request(c.Hosts[i], limited)
		cancel()
		if IsAnswer(err) {
			c.latest.Store(int64(i))
			return answer, err
		}
		failures = append(failures, err)
	}
	return none, errors.Join(failures...)
}
