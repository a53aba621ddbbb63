package server

import (
	"io"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestQuotas(t *testing.T) {
	const probe, follow = "GET /v1/events?follow=true&after=0&limit=1", "GET /v1/events?follow=true"
	for name, tt := range map[string]struct {
		line     string
		perUser  int
		writable bool
	}{
		"connections":            {"GET /v1/version", 32, false},
		"streams":                {follow, 8, false},
		"read-write connections": {"GET /v1/version", 128, true},
		"read-write streams":     {follow, 32, true},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, f *fixture) {
				full, other, start := f.ro, f.rw, time.Now()
				if tt.writable {
					full, other = other, full
				}
				var last net.Conn
				for uid := user; uid < user+8; uid++ {
					f.expect(f.send(full, uid, probe), 200, "id: 1")
					for range tt.perUser {
						last = f.send(full, uid, tt.line)
					}
					synctest.Wait()
					f.expect(f.send(full, uid, probe), 429, "per user")
				}
				f.expect(f.send(full, user+8, probe), 429, "try again later")
				f.expect(f.send(full, 0, probe), 200, "id: 1")
				f.expect(f.send(other, user, probe), 200, "id: 1")
				f.expect(f.send(f.rw, 0, "POST /v1/hook"), 200, "allow")
				require.NoError(t, last.Close())
				synctest.Wait()
				f.expect(f.send(full, user+7, probe), 200, "id: 1")
				assert.Zero(t, time.Since(start))
			})
		})
	}
}

func TestExcessConnectionsAreBounded(t *testing.T) {
	simulate(t, func(t *testing.T, f *fixture) {
		var last net.Conn
		for range 64 {
			last = f.connect(f.ro, user, "GET")
		}
		start := time.Now()
		f.expect(f.connect(f.ro, user, "GET"), 429, "too many connections")
		_, _ = io.ReadAll(last)
		assert.Equal(t, closeDelay, time.Since(start))
	})
}

func TestRootIsUnlimitedOnTheReadWriteSocket(t *testing.T) {
	simulate(t, func(t *testing.T, f *fixture) {
		defer close(f.engine.release)
		for range 200 {
			f.send(f.rw, 0, "GET /v1/guests")
		}
		synctest.Wait()
		assert.EqualValues(t, 200, f.engine.started.Load())
	})
}

func TestExpensiveQueries(t *testing.T) {
	simulate(t, func(t *testing.T, f *fixture) {
		running := f.send(f.ro, user, "GET /v1/guests")
		synctest.Wait()
		for range 20 {
			f.send(f.ro, user, "HEAD /v1/guests")
		}
		synctest.Wait()
		assert.EqualValues(t, 2, f.engine.started.Load())
		f.expect(f.send(f.ro, user+1, "GET /v1/hooks"), 200, "[]")
		f.expect(f.send(f.ro, user, "GET /v1/hooks"), 429, "per user")
		for i := range uint32(5) {
			f.send(f.ro, user+1+i, "GET /v1/guests")
		}
		synctest.Wait()
		assert.EqualValues(t, 4, f.engine.started.Load())
		f.expect(f.send(f.ro, user+9, "GET /v1/hooks"), 429, "4 at a time")
		f.expect(f.send(f.rw, user, "GET /v1/hooks"), 200, "[]")
		time.Sleep(time.Hour) // socket timeouts do not apply to the handler
		close(f.engine.release)
		f.expect(running, 200, "[]")
	})
}

func TestSlowClients(t *testing.T) {
	for name, text := range map[string]string{
		"headers":   "GET /v1/hooks HTTP/1.1\r\n",
		"body":      "GET /v1/hooks HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\n",
		"response":  "GET /v1/hooks HTTP/1.1\r\nHost: x\r\n\r\n",
		"redirect":  "GET //v1/hooks HTTP/1.1\r\nHost: x\r\n\r\n",
		"stream":    "GET /v1/events?follow=1 HTTP/1.1\r\nHost: x\r\n\r\n",
		"long poll": "GET /v1/commands/1?wait=20 HTTP/1.1\r\nHost: x\r\n\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, f *fixture) {
				var conn net.Conn
				start := time.Now()
				for i := range uint32(10) {
					conn = f.connect(f.ro, user+1+i, text)
				}
				synctest.Wait()
				f.expect(f.send(f.ro, user, "GET /v1/hooks"), 200, "[]")
				assert.Zero(t, time.Since(start))
				time.Sleep(time.Minute)
				_, err := conn.Read(make([]byte, 1))
				assert.ErrorIs(t, err, io.EOF)
			})
		})
	}
}

func TestRequestLimits(t *testing.T) {
	simulate(t, func(_ *testing.T, f *fixture) {
		for _, p := range []*pipeSocket{f.ro, f.rw} {
			f.expect(f.send(p, 0, "GET /v1/version", "X: "+strings.Repeat("x", 8000)), 200, "version")
			f.expect(f.send(p, 0, "GET /v1/version", "X: "+strings.Repeat("x", 8200)), 431, "Too Large")
		}
		f.expect(f.connect(f.rw, user, "POST /v1/commands HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\n{"), 400, "timed out")
		time.Sleep(time.Second) // net/http lingers before it closes a connection with an unread body
	})
}

func TestReadersDoNotDelayShutdown(t *testing.T) {
	simulate(t, func(t *testing.T, f *fixture) {
		f.send(f.ro, user, "GET /v1/hooks")
		poll := f.send(f.rw, user, "GET /v1/commands/1?wait=300")
		synctest.Wait()
		start := time.Now()
		require.NoError(t, f.ro.http.Shutdown(t.Context()))
		f.expect(poll, 200, `"id":1`)
		assert.Less(t, time.Since(start), 2*closeDelay)
	})
}

func TestRefusedSenderIsNotBlocked(t *testing.T) {
	l, err := net.Listen("unix", filepath.Join(t.TempDir(), "s"))
	require.NoError(t, err)
	defer l.Close()
	client := open(t, l.Addr().String(), "")
	conn, err := ClientListener(l).Accept()
	require.NoError(t, err)
	defer conn.Close()
	require.NoError(t, conn.(interface{ CloseWrite() error }).CloseWrite())
	_, err = client.Write(make([]byte, 4<<20))
	assert.NoError(t, err)
}
