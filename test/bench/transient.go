package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
)

// hookClient sends hook calls to the host's daemon without the cost of a hook process.
func (h *host) hookClient() *http.Client {
	return &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", h.path("run/virtlvm.sock"))
	}}}
}

// transientGuest prepares, stops and releases a guest whose name and UUID derive from number.
func (s *stage) transientGuest(ctx context.Context, hook *http.Client, number int, disk string) error {
	g, err := s.newGuest(fmt.Sprint("transient", number), number, disk)
	if err != nil {
		return err
	}
	for _, c := range append([][3]string{startCalls[0]}, stopCalls...) {
		if err := postHook(ctx, hook, api.HookCall{Guest: g.name, Op: c[0], SubOp: c[1], Extra: c[2], XML: g.xml}); err != nil {
			return fmt.Errorf("%s of %s: %w", c[0], g.name, err)
		}
	}
	return nil
}

// postHook stamps and sends one call. A refusal is an error.
func postHook(ctx context.Context, hook *http.Client, call api.HookCall) error {
	var uptime unix.Timespec
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err := errors.Join(err, unix.ClockGettime(unix.CLOCK_BOOTTIME, &uptime)); err != nil {
		return err
	}
	call.Stamp = api.Stamp{BootID: strings.TrimSpace(string(boot)), UptimeMillis: uptime.Nano() / 1e6, LibvirtdPID: os.Getpid()}
	body, err := json.Marshal(call)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://virtlvmd"+api.RouteHook, bytes.NewReader(body))
	if err != nil {
		return err
	}
	resp, err := hook.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	var verdict api.HookVerdict
	if err := json.NewDecoder(resp.Body).Decode(&verdict); err != nil || verdict.Allow {
		return err
	}
	return fmt.Errorf("refused: %s", verdict.Message)
}
