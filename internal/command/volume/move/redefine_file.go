package move

import (
	"context"
	"path/filepath"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/libvirt/domain"
)

// redefineRequest describes a completed move to the hosts that may define its guest.
func (k mover) redefineRequest(ctx context.Context, key string, d moveDisk) api.RedefineFileRequest {
	from := api.LentVolume{VGUUID: d.SourceID.VG, LVUUID: d.SourceID.LV, Name: d.Volume}
	req := api.RedefineFileRequest{RedefineRequest: api.RedefineRequest{From: from, To: d.Dest, Format: d.ToFormat}, Key: key, Inode: d.File.Inode}
	if d.fromFile() {
		req.Guest = d.Users[0].UUID
	}
	if d.toFile() {
		f, err := k.Files.StatResolved(ctx, d.Dest)
		tolerate.Warn(ctx, "identify the new file for the other hosts", err)
		req.ToInode = f.Inode
	}
	return req
}

// hasMoved reports whether a disk of a definition is the source of a move. An equal path means the same disk only
// within the same guest. Under another mount point, the new name of the file identifies it.
func (k mover) hasMoved(ctx context.Context, req api.RedefineFileRequest, guest string, s domain.Source) (bool, error) {
	if !filepath.IsAbs(req.From.Name) {
		return k.IsAt(s, req.From.Name, model.VolumeID{VG: req.From.VGUUID, LV: req.From.LVUUID})
	}
	path := k.locate(s)
	if guest != req.Guest || path == req.From.Name {
		return guest == req.Guest, nil
	}
	path, _ = k.Files.Resolve(ctx, path) //nolint:errcheck // an inaccessible disk is left as it is
	//nolint:errcheck // an inaccessible disk is left as it is
	_, renamed, _ := k.Files.Suffix(ctx, hostfile.File{Path: path, Inode: req.Inode}, suffixSuperseded+req.Key)
	return renamed, nil
}

// verifyMove checks a peer's request against the storage. A destination file that this host cannot see is
// acceptable, because the guest then cannot start here; another file with its name is not.
func (k mover) verifyMove(ctx context.Context, req api.RedefineFileRequest) error {
	if !filepath.IsAbs(req.From.Name) {
		src, err := k.Engine.Lookup(ctx, req.From.Name)
		if err == nil && !src.HasTag(model.TagSuperseded) {
			return deps.InUse("%s is not tagged %s", src.Name(), model.TagSuperseded)
		}
		if err != nil && !deps.IsNotFound(err) {
			return err
		}
	}
	if !filepath.IsAbs(req.To) {
		_, err := k.Engine.Lookup(ctx, req.To)
		return err
	}
	switch f, err := k.Files.Stat(ctx, req.To); {
	case api.KindOf(err) == api.KindNotFound:
		return nil
	case err == nil && (f.Inode != req.ToInode || f.Device != 0):
		return deps.InUse("%s is a different file on %s; remove that file first", req.To, k.Host)
	default:
		return err
	}
}
