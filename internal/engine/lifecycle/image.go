package lifecycle

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// admitImage decides whether a running guest may write the image call.Extra. It must not call libvirt.
func (hk *Hooks) admitImage(ctx context.Context, call api.HookCall) error {
	role := model.RoleMirror // exclusive, until the status file shows what the image is for
	if call.SubOp == api.SubOpShared {
		role = model.RoleShareable
	}
	request := imageRequest{path: call.Extra, role: role, bitmap: call.SubOp == api.SubOpBitmap, commit: call.SubOp == api.SubOpCommit}
	return hk.Adopter.admit(ctx, call.UUID, request)
}
