package server

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestQueryValues(t *testing.T) {
	simulate(t, func(t *testing.T, f *fixture) {
		for wait, seconds := range map[string]time.Duration{"0": 0, "false": 0, "1": 1, "true": 1, "300": 300} {
			start := time.Now()
			f.expect(f.send(f.ro, user, "GET /v1/commands/1?wait="+wait), 200, `"id":1`)
			assert.Equal(t, seconds*time.Second, time.Since(start), wait)
		}
		for _, no := range []string{"0", "false", "False", "no"} {
			f.expect(f.send(f.ro, user, "GET /v1/events?follow="+no), 200, `[{"id":1`)
			_, body := f.get(f.ro, user, "/v1/commands/1?fresh="+no)
			assert.NotContains(t, body, "asked")
		}
		f.expect(f.send(f.ro, user, "GET /v1/commands?since=2026-01-02T03:04:05+01:00"), 200, "[]")
		f.expect(f.send(f.ro, user, "GET /v1/events", "Last-Event-ID: 1x"), 400, "not a number")
	})
}

func TestIdempotencyKeyHeader(t *testing.T) {
	simulate(t, func(_ *testing.T, f *fixture) {
		const submit, header = "POST /v1/commands", "Idempotency-Key: "
		f.expect(f.send(f.rw, 0, submit, header+"k"), 202, `"0:k"`)
		f.expect(f.send(f.rw, 7, submit, header+`"k"`), 202, `"7:k"`)
		for _, key := range []string{"", `""`, "ä", strings.Repeat("k", 256), "a\r\n" + header + "b"} {
			f.expect(f.send(f.rw, 0, submit, header+key), 400, "printable ASCII")
		}
	})
}
