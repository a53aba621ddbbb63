package console

import (
	"context"
	"io"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestSerialReconnectsUntilTheEscape(t *testing.T) {
	in, keyboard, err := os.Pipe()
	require.NoError(t, err)
	defer keyboard.Close()
	first, source := net.Pipe()
	second, destination := net.Pipe()
	go func() {
		_, _ = io.WriteString(source, "before ")
		_ = source.Close()
		_, _ = io.WriteString(destination, "after ")
		_, _ = keyboard.WriteString("x")
		_, _ = io.CopyN(destination, destination, 1)
		_, _ = keyboard.Write([]byte{escape})
	}()
	var screen strings.Builder
	s := Session{In: in, Out: &screen, Notes: io.Discard, Open: func(context.Context) (io.ReadWriteCloser, error) { return second, nil }}
	require.NoError(t, s.Serial(t.Context(), first))
	assert.Equal(t, "before after x", screen.String())
}

func TestOwnerIsThatOfTheViewersSocket(t *testing.T) {
	const table = "0: 0100007F:170C 0100007F:0400 01 0:0 0:0 0 0\n1: 0100007F:0400 0100007F:170C 01 0:0 0:0 0 1000\n2: 0100007F:0401 0100007F:170C 05 0:0 0:0 0 0\n"
	port := func(n int) *net.TCPAddr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: n} }
	assert.Equal(t, "1000", owner(table, port(1024), port(5900)))
	assert.Empty(t, owner(table, port(1025), port(5900)), "a closed socket must not pass for root's")
}
