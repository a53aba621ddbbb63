package move

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/lazy"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/rpc"
)

// answerRedefine points every definition on this host that uses the source of a move at its destination. Peers call it.
// Registered guests follow the executor's definition instead.
func (k mover) answerRedefine(ctx context.Context, _ string, req api.RedefineFileRequest) (api.RedefineAnswer, error) {
	if err := deps.CheckFormat(&req.Format, deps.FormatRaw); err != nil {
		return api.RedefineAnswer{}, err
	}
	return k.redefineHere(ctx, req, k.Registered, lazy.Value(func() error { return k.verifyMove(ctx, req) }))
}

func (k mover) redefineHere(ctx context.Context, req api.RedefineFileRequest, skip func(uuid string) bool, verify func() error) (answer api.RedefineAnswer, err error) {
	all, err := k.Definitions()
	if err != nil {
		return answer, deps.Undetermined("cannot read the guest definitions on %s: %v", k.Host, err)
	}
	for _, dom := range slices.DeleteFunc(all, func(dom *domain.Domain) bool { return skip(dom.UUID) }) {
		for _, disk := range dom.Disks {
			at, err := k.hasMoved(ctx, req, dom.UUID, disk.Source)
			if at {
				if err = verify(); err == nil {
					err = k.Virt.RedefineDisk(ctx, dom.UUID, disk.Target, diskSource(disk.Source), rpc.DiskSource{Path: pathOf(req.To), Format: req.Format})
				}
			}
			arrived := err == nil && (at || k.locate(disk.Source) == pathOf(req.To)) // by a pivot, or in an earlier attempt
			if arrived {
				err = k.Updater().Refinish(ctx, dom, req.To)
			}
			switch {
			case (at || arrived) && (deps.OutcomeUnknown(ctx, err) || api.KindOf(err) == api.KindUnreachable):
				return answer, err
			case err != nil:
				answer.Failed = append(answer.Failed, fmt.Sprintf("guest %s on %s cannot start until disk %s is changed to %s with 'virsh edit': %v", dom.Name, k.Host, disk.Target, pathOf(req.To), err))
			case at:
				answer.Updated = append(answer.Updated, dom.Name)
			}
		}
	}
	return answer, nil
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
