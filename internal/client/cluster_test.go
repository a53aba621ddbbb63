package client

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
)

func TestRemoteClientSharesFewLoginsAndStatesItsOrigin(t *testing.T) {
	t.Setenv("SUDO_USER", "alice")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		assert.Regexp(t, "^alice@.", r.Header.Get(api.HeaderOrigin))
		_, err := io.WriteString(w, "{}")
		assert.NoError(t, err)
	}))
	defer server.Close()
	var logins atomic.Int32
	c := New(Options{Name: "kvm-a", Dial: func(context.Context) (net.Conn, error) {
		logins.Add(1)
		return net.Dial("tcp", server.Listener.Addr().String())
	}})
	defer c.Close()
	var requests sync.WaitGroup
	for range 50 {
		requests.Go(func() {
			_, err := c.Version(t.Context())
			assert.NoError(t, err)
		})
	}
	requests.Wait()
	assert.Less(t, int(logins.Load()), 10, "the default of MaxStartups")
}
