package backupdir

import (
	"encoding/json"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzManifest(f *testing.F) {
	const id = "20260102T030405Z-abcdef"
	seed, err := Manifest{
		ID: id, Guest: "vm1", State: map[string]State{"tpm": {}}, Disks: []Disk{{Target: "vda", Format: "raw", VirtualSize: 512}},
	}.Encode()
	require.NoError(f, err)
	f.Add(seed)
	f.Fuzz(func(t *testing.T, data []byte) {
		// Encoding again gives a mutated manifest a valid checksum.
		var mutated Manifest
		_ = json.Unmarshal(data, &mutated)
		sealed, _ := mutated.Encode()
		for _, text := range [][]byte{data, sealed} {
			m, err := Decode(id, text)
			if err != nil {
				continue
			}
			names := m.Attachments()
			for _, d := range m.Disks {
				names[ImageName(m.ID, d.Target)] = d.Checksum
			}
			for name := range names {
				require.Equal(t, filepath.Base(name), name, "a file is outside the backup directory")
			}
		}
	})
}
