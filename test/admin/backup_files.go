package admin

import (
	"strings"

	"virtlvm/internal/api"
)

const browseAction = "backup.files"

// browseBackup opens a backup. Its disks hold patterns, so no file may be found. Where libguestfs is missing, as on simulated
// hosts, the job must get far enough to say so. A lock that remained would stop a later prune.
func (a *administrator) browseBackup(b *backup) {
	host := a.anyHost()
	var opened api.FilesSession
	err := a.driver.Request(host, api.RouteFilesOpen, api.FilesOpenRequest{Guest: a.subject(b), Dir: a.Dir, Backup: b.id}, &opened)
	a.Logf("    %s: %s of %s: %v", host, browseAction, b.id, err)
	if err != nil {
		lacksLibrary := strings.Contains(err.Error(), "is not installed")
		if !lacksLibrary && !a.hostile && len(b.contents) > 0 {
			violated("a backup cannot be opened: %v", err)
		}
		a.tally.count(browseAction, lacksLibrary)
		return
	}

	requests := map[string]any{
		api.RouteFilesList:    api.FilesListRequest{Session: opened.Session, Path: "/"},
		api.RouteFilesExtract: api.FilesExtractRequest{Session: opened.Session, Paths: []api.GuestPath{"/"}},
	}
	for _, route := range keys(requests) {
		if a.driver.Request(host, route, requests[route], new(any)) == nil {
			violated("%s finds files in a backup without a file system: %s", route, b.id)
		}
	}
	request[api.FilesSession](a, host, api.RouteFilesClose, api.FilesSessionRequest{Session: opened.Session})
	a.tally.count(browseAction, true)
}
