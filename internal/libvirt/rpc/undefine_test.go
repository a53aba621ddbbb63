package rpc

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

func TestUndefineRestoresAGuestThatStartsConcurrently(t *testing.T) {
	const define, isActive, undefine = 11, 150, 231 // procedures
	const keepNVRAMAndTPM = uint32(1<<3 | 1<<6)
	f := newFake(t, both...)
	v := New(Options{Dir: f.dir})
	dom := xdr("vm1", [16]byte{1, 2, 3}, uint32(5))
	f.set(procGetXML, xdr("<domain><tpm/></domain>"))
	f.set(define, dom)
	active := make(chan uint32, 4)
	for _, answer := range []uint32{0, 0, 0, 1} {
		active <- answer
	}
	f.set(isActive, func() []byte { return xdr(<-active) })

	require.NoError(t, v.Undefine(ctx, uuid))
	assert.Equal(t, xdr(dom, keepNVRAMAndTPM), f.last(undefine).args)
	assert.Empty(t, f.last(define))

	assert.Equal(t, api.KindInUse, api.KindOf(v.Undefine(ctx, uuid)))
	assert.Equal(t, xdr("<domain><tpm/></domain>"), f.last(define).args)
}
