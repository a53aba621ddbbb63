package storage

import (
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// committing creates the chain top, mid, low and base, and returns the top volume as it is during a commit of low.
func (b pullBench) committing() (v model.Volume) {
	b.sh(`qemu-img create -f qcow2 base 1M; qemu-img create -f qcow2 -F qcow2 -b $PWD/base low; qemu-io -c 'write -P 2 0 4k' low
qemu-img create -f qcow2 -F qcow2 -b $PWD/low mid; qemu-img create -f qcow2 -F qcow2 -b $PWD/mid top; truncate -s 1M mid`)
	s, chain, err := b.scan(false)
	require.NoError(b.t, err)
	link, err := s.NewLink(b.t.Context(), chain)
	require.NoError(b.t, err)
	lower, err := s.NewLink(b.t.Context(), chain[1:])
	require.NoError(b.t, err)
	v.Tags = []string{link.Tag(v), LowerLink{lower, chain[1].Path}.Tag(v)}
	return v
}

func (b pullBench) obsolete(v model.Volume) []string {
	s, chain, err := b.scan(false)
	require.NoError(b.t, err)
	tags, err := s.ObsoleteLowerLinks(v, chain)
	require.NoError(b.t, err)
	return tags
}

const dropLow = "qemu-img rebase -u -F qcow2 -b $PWD/base mid"

func TestUnflushedCommitIsUndone(t *testing.T) {
	b := pullBench{t, t.TempDir()}
	v := b.committing()
	require.NoError(t, b.check(v, false))
	require.Empty(t, b.obsolete(v))

	b.sh(dropLow)
	require.Equal(t, v.Tags[1:], b.obsolete(v))
	var unflushed *UnflushedError
	require.ErrorAs(t, b.check(v, false), &unflushed)
	require.Len(t, unflushed.Backing, 3)
	require.NoError(t, Relink(t.Context(), unflushed.HeaderPath(), unflushed.Link))
	b.sh("qemu-img compare top low")
	require.NoError(t, b.check(v, false))
}

func TestUnflushedCommitWithoutItsImageIsRefused(t *testing.T) {
	b := pullBench{t, t.TempDir()}
	v := b.committing()
	b.sh(dropLow + "; rm low")
	require.ErrorContains(t, b.check(v, false), api.CommandLine("lvchange --deltag %s", v.Tags[1]))

	v.Tags[1] = model.TagLowerLink + "2"
	require.ErrorContains(t, b.check(v, false), "newer release")
}
