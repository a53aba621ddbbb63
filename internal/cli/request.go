package cli

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
	"virtlvm/internal/config/parse"
)

// Default timeouts. A lock operation can wait a minute for sanlock, and a listing reads many leases.
const (
	quick = 30 * time.Second
	slow  = 3 * time.Minute
)

// Environment variables for --host and --socket.
const (
	hostVariable   = "VIRTLVM_HOST"
	socketVariable = "VIRTLVM_SOCKET"
)

// dialKey is the key of the function that Run has got.
type dialKey struct{}

func localClient(c *cli.Context) *client.Client {
	dial, _ := c.Context.Value(dialKey{}).(func(context.Context) (net.Conn, error))
	return client.New(client.Options{Socket: c.String("socket"), Dial: dial, CheckRelease: true})
}

// connect returns a client of the local daemon, or of the one that --host selects. done closes it.
func connect(c *cli.Context) (conn *client.Client, done func(), err error) {
	host, socket := c.String("host"), c.String("socket")
	if host == "" {
		conn = localClient(c)
		return conn, conn.Close, nil
	}
	if socket != "" {
		return nil, nil, usageError("--host and --socket (or VIRTLVM_HOST and VIRTLVM_SOCKET) are mutually exclusive")
	}
	return reach(host)
}

// connectOrigin returns a client of the daemon that tracks a background command. That is the local daemon if
// it knows --host, which is then returned as the executor. Otherwise the other host is contacted directly.
func connectOrigin(c *cli.Context) (conn *client.Client, executor string, done func(), err error) {
	host, socket := c.String("host"), c.String("socket")
	if api.CheckHostName(host) != nil {
		conn, done, err = connect(c)
		return conn, "", done, err
	}
	local := localClient(c)
	known, err := limited(c, quick, local.Peers)
	// A daemon that cannot list all hosts may still know this one.
	if err == nil && (known.Problem != "" || slices.ContainsFunc(peerMembers(known), func(m parse.Member) bool { return m.Name == host })) {
		return local, host, local.Close, nil
	}
	local.Close()
	if err == nil || socket == "" && api.KindOf(err) == api.KindUnreachable {
		conn, done, err = reach(host)
	}
	return conn, "", done, err
}

// call is a request to the daemon, such as the method (*client.Client).Status.
type call[T any] func(*client.Client, context.Context) (T, error)

// ask sends one request. limit is the default of --timeout.
func ask[T any](c *cli.Context, limit time.Duration, f call[T]) (T, error) {
	return limited(c, limit, func(ctx context.Context) (T, error) {
		conn, done, err := connect(c)
		if err != nil {
			var none T
			return none, err
		}
		defer done()
		return f(conn, ctx)
	})
}

// askCluster sends a request that any member of the cluster can answer, without SSH if possible.
func askCluster[T any](c *cli.Context, f call[T]) (T, error) {
	conn, _, done, err := connectOrigin(c)
	if err != nil {
		var none T
		return none, err
	}
	defer done()
	return limited(c, slow, func(ctx context.Context) (T, error) { return f(conn, ctx) })
}

// limited runs f within --timeout, whose default is limit.
func limited[T any](c *cli.Context, limit time.Duration, f func(context.Context) (T, error)) (T, error) {
	if d := c.Duration("timeout"); c.IsSet("timeout") {
		if d <= 0 {
			var none T
			return none, usageError("--timeout must be greater than zero")
		}
		limit = d
	}
	ctx, cancel := context.WithTimeout(c.Context, limit)
	defer cancel()
	return f(ctx)
}

// request sends one request and prints the response.
func request[T any](p *program, c *cli.Context, limit time.Duration, f call[T], text func(T) error) error {
	response, err := ask(c, limit, f)
	if err != nil {
		return err
	}
	return show(p, c, response, text)
}

// requestList is request for a list. An empty list is printed as "no WHAT", or as [] in JSON.
func requestList[T any](p *program, c *cli.Context, limit time.Duration, what string, f call[[]T], table func([]T) error) error {
	items, err := ask(c, limit, f)
	if err != nil {
		return err
	}
	if len(items) > 0 {
		return show(p, c, items, table)
	}
	return show(p, c, []T{}, func([]T) error {
		p.printf("no %s\n", what)
		return nil
	})
}

// reach returns a client of another host's daemon.
func reach(host string) (conn *client.Client, done func(), err error) {
	target, err := api.ParseTarget(host)
	if err != nil {
		return nil, nil, usageError("--host: %v", err)
	}
	conn, done = client.Reach(target)
	return conn, done, nil
}
