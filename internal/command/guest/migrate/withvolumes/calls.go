package withvolumes

import (
	"cmp"
	"context"
	"crypto/sha256"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/prereq"
)

// The peer calls, in the order of their use. Every request can be repeated.
var (
	// callSees asks which of the guest's images the destination has.
	callSees = api.PeerCall[prereq.Query, []bool]{Path: "/v1/peer/copy/sees"}
	// callPlace has the destination check the planned copies and complete their descriptions.
	callPlace = api.PeerCall[placement, []replica]{Path: "/v1/peer/copy/place"}
	// callOpen prepares a copy for writing, and creates it if the request says so.
	callOpen = api.PeerCall[request, api.None]{Path: "/v1/peer/copy/open"}
	// callWrite stores and verifies one chunk of a copy.
	callWrite = api.PeerCall[request, api.None]{Path: "/v1/peer/copy/write"}
	// callSeal ends the transfer of a copy.
	callSeal = api.PeerCall[request, api.None]{Path: "/v1/peer/copy/seal"}
	// callExpect announces the live migration to the destination's hooks.
	callExpect = api.PeerCall[request, api.None]{Path: "/v1/peer/copy/expect"}
	// callUsage asks what the guest has done with the copies.
	callUsage = api.PeerCall[request, usage]{Path: "/v1/peer/copy/usage"}
	// callCommit marks the copies of the disks as complete.
	callCommit = api.PeerCall[request, api.None]{Path: "/v1/peer/copy/commit"}
	// callDiscard removes the copies, and answers with a note on what remains.
	callDiscard = api.PeerCall[request, string]{Path: "/v1/peer/copy/discard"}
)

// replica is the copy of an image on the destination.
type replica struct {
	// Either Volume ("vg/lv") or File is set.
	Volume string          `json:"volume,omitempty"`
	File   hostfile.Target `json:"file,omitzero"`
	Format string          `json:"format"`
	Tags   []string        `json:"tags,omitempty"`
	// Properties are those of the source, which the volume gets once it is complete.
	Properties model.Properties `json:"properties,omitzero"`

	Size   int64 `json:"size"`   // of the source, bytes
	Space  int64 `json:"space"`  // bytes to reserve
	Length int64 `json:"length"` // bytes to send; those beyond Size are zeros

	// Template is set for an image that the guest only reads, and Mirrored for one that QEMU fills.
	Template bool `json:"template,omitempty"`
	Mirrored bool `json:"mirrored,omitempty"`
	// Exists is set if the destination has a template of that name. It is compared instead of written.
	Exists bool `json:"exists,omitempty"`
}

// name returns the name of the volume, or else the path of the file.
func (r replica) name() string { return cmp.Or(r.Volume, r.File.Path) }

// path returns the path of the copy in the guest's XML.
func (r replica) path() string { return cmp.Or(r.File.Path, managedlv.Device(r.Volume)) }

// placement is the request of callPlace.
type placement struct {
	VG     string    `json:"vg,omitempty"`
	Dir    string    `json:"dir,omitempty"`
	ByRoot bool      `json:"by_root,omitempty"`
	User   string    `json:"user,omitempty"` // the name of a member, or command.Nameless
	Copies []replica `json:"copies"`
}

// request is the request of the routes that follow planning.
type request struct {
	Key   string `json:"key"` // of the command
	Guest string `json:"guest,omitempty"`
	UUID  string `json:"uuid,omitempty"`

	// Copies and Replaced describe the whole migration. Replaced are the sources that are managed volumes.
	Copies   []replica        `json:"copies,omitempty"`
	Replaced []model.VolumeID `json:"replaced,omitempty"`
	// Grantor names the source in callExpect, if the guest has an exclusive lock there.
	Grantor string `json:"grantor,omitempty"`

	// Copy is the subject of callOpen, callWrite and callSeal.
	Copy   replica `json:"copy,omitzero"`
	Create bool    `json:"create,omitempty"`
	Chunk  chunk   `json:"chunk,omitzero"`
}

func (r request) work() activation.Owner { return activation.Owner{Key: r.Key} }

// chunkSize is the size of the largest qcow2 cluster, so the first chunk contains the whole header.
const chunkSize = 2 << 20

// chunk is a range of an image.
type chunk struct {
	Offset int64  `json:"offset"`
	Length int64  `json:"length"`
	Data   []byte `json:"data,omitempty"` // absent for zeros, and for a comparison
	Sum    []byte `json:"sum"`            // SHA-256
	// Part is set for the comparison of a qcow2 image, whose copies differ in the space that it does not use.
	Part *chunkPart `json:"part,omitempty"`
}

// chunkPart is the part of a chunk that belongs to its image.
type chunkPart struct {
	Ranges []storage.Range `json:"ranges"`
	Sum    []byte          `json:"sum"` // of the chunk with zeros outside the ranges
}

func checksum(data []byte) []byte {
	sum := sha256.Sum256(data)
	return sum[:]
}

// padded appends zeros to data until it has the given length.
func padded(data []byte, length int64) []byte {
	return append(data, make([]byte, length-int64(len(data)))...)
}

// device names a volume in a way that a rename cannot redirect.
func device(d deps.Deps, id model.VolumeID) string {
	return d.Resolver.Root + "/dev/disk/by-id/dm-uuid-" + id.DMUUID()
}

// usage is the answer of callUsage.
type usage struct {
	Running bool `json:"running,omitempty"` // the guest has a QEMU process or holds a copy
	Defined bool `json:"defined,omitempty"` // its definition refers to a copied disk
	// Written is set if, in addition, the guest may have run with the copies.
	Written bool `json:"written,omitempty"`
}

// request describes the whole migration to the destination.
func (p Plan) request(cmd command.Command) request {
	req := request{Key: cmd.Key, Guest: p.Guest, UUID: p.UUID, Copies: p.copies()}
	for _, img := range p.Images {
		if img.managed() {
			req.Replaced = append(req.Replaced, img.ID)
		}
	}
	return req
}

// copies returns the copy of each image.
func (p Plan) copies() []replica {
	var copies []replica
	for _, img := range p.Images {
		copies = append(copies, img.Copy)
	}
	return copies
}

// peers returns a caller that limits each call to a minute.
func (k Mover) peers() api.Caller {
	return api.CallerFunc(func(ctx context.Context, host, route string, in, out any) error {
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		return k.Peers.Call(ctx, host, route, in, out)
	})
}
