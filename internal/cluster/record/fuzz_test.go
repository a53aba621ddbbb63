package record

import (
	"bytes"
	"crypto/sha256"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record/registration"
)

// The checksums are made valid, so that the fuzzer reaches what they protect.
func FuzzRecord(f *testing.F) {
	payload, err := pack(map[string][]byte{"guest": []byte(`{"version":1,"definition":{"xml":"<domain/>"},"ha":{},"run":{"open":true}}`)})
	require.NoError(f, err)
	f.Add(payload, int64(dataStart), int64(len(payload)))
	f.Fuzz(func(t *testing.T, payload []byte, offset, length int64) {
		h := newHeader("lv")
		h.Generation, h.Offset, h.Length, h.Sum = 1, offset, length, sha256.Sum256(payload)
		rec, _, err := load(bytes.NewReader(slices.Concat(h.encode(), h.encode(), payload)), model.Volume{ID: model.VolumeID{LV: "lv"}})
		if err != nil {
			return
		}
		_, err = pack(rec.Sections)
		require.NoError(t, err, "what was read can be written back")
		if g, err := registration.Decode(rec.Sections); err == nil {
			require.NotEmpty(t, g.Condition(nil))
		}
	})
}
