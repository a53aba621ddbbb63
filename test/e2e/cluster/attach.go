package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"time"
)

// controlSocket, in the run directory, lets attached runs control the power of the hosts.
const controlSocket = "control"

// Attach uses the hosts that another run holds in opts.Dir, through its ssh connections and its control socket. It
// boots those that are off.
func Attach(ctx context.Context, opts Options) (*Cluster, error) {
	c := newCluster(opts)
	return c, c.All(func(h *Host) error {
		h.attached = true
		if err := h.askHolder(ctx, "exists"); err != nil {
			return fmt.Errorf("no run holds %s in %s: %w", h.Name, opts.Dir, err)
		}
		if h.Running() {
			return nil
		}
		return errors.Join(h.Kill(), h.Boot(ctx))
	})
}

// Hold serves attached runs until ctx ends.
func (c *Cluster) Hold(ctx context.Context) error {
	l, err := net.Listen("unix", filepath.Join(c.opts.Dir, controlSocket))
	if err != nil {
		return fmt.Errorf("cannot hold the hosts: %w", err)
	}
	mux := http.NewServeMux()
	for _, h := range c.Hosts() {
		for action, do := range map[string]func(request context.Context) error{
			"exists": func(context.Context) error { return nil },
			"kill":   func(context.Context) error { return h.Kill() },
			// An interrupted run must not leave a host without its ssh connection.
			"boot": func(context.Context) error { return h.Boot(ctx) },
			"ended": func(request context.Context) error {
				_, err := h.Ended(request, time.Now())
				return err
			},
			"running": func(context.Context) error {
				if !h.Running() {
					return errors.New("it is off")
				}
				return nil
			},
		} {
			mux.HandleFunc("POST /"+h.Name+"/"+action, func(w http.ResponseWriter, r *http.Request) {
				if err := do(r.Context()); err != nil {
					http.Error(w, err.Error(), http.StatusConflict)
				}
			})
		}
	}
	server := &http.Server{Handler: mux, ReadHeaderTimeout: time.Minute, BaseContext: func(net.Listener) context.Context { return ctx }}
	go func() { _ = server.Serve(l) }() // it ends with Shutdown
	<-ctx.Done()
	return server.Shutdown(context.WithoutCancel(ctx))
}

// askHolder has the run that holds the host perform an action, and waits for its end.
func (h *Host) askHolder(ctx context.Context, action string) error {
	client := http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(h.machine.dir, controlSocket))
		},
	}}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://holder/"+h.Name+"/"+action, http.NoBody)
	if err != nil {
		return err
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusOK {
		return nil
	}
	text, err := io.ReadAll(response.Body)
	return errors.Join(fmt.Errorf("%s %s: %s", action, h.Name, text), err)
}
