package client

import (
	"context"
	"errors"
	"io"
	"net/http"

	"virtlvm/internal/api"
)

// OpenFiles opens a backup for ListFiles and ExtractFiles.
func (c *Client) OpenFiles(ctx context.Context, q api.FilesOpenRequest) (api.FilesSession, error) {
	session, err := post[api.FilesSession](ctx, c, api.RouteFilesOpen, q)
	return session, readOnly(err)
}

// ListFiles lists a directory of an open backup.
func (c *Client) ListFiles(ctx context.Context, q api.FilesListRequest) (api.FileListing, error) {
	listing, err := post[api.FileListing](ctx, c, api.RouteFilesList, q)
	return listing, readOnly(err)
}

// CloseFiles ends a session.
func (c *Client) CloseFiles(ctx context.Context, session string) error {
	_, err := post[api.FilesSession](ctx, c, api.RouteFilesClose, api.FilesSessionRequest{Session: session})
	return err
}

// ExtractFiles calls read with an archive or the content of a file. That is complete only if it ends with io.EOF.
func (c *Client) ExtractFiles(ctx context.Context, q api.FilesExtractRequest, read func(io.Reader) error) error {
	req, err := c.write.newRequest(ctx, http.MethodPost, api.RouteFilesExtract, nil, q)
	if err != nil {
		return err
	}
	resp, err := c.write.http.Do(req)
	if err != nil {
		return c.write.explain(ctx, false, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		data, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
		if err != nil {
			return c.write.explain(ctx, false, err)
		}
		return refusal(resp, data)
	}

	body := &watchedBody{from: resp.Body}
	if err := read(body); body.failure == nil {
		return err
	}
	_, reason := post[api.FilesSession](ctx, c, api.RouteFilesCheck, api.FilesSessionRequest{Session: q.Session})
	isExplained := reason != nil && api.KindOf(reason) != api.KindNotFound // a restarted daemon knows no session
	if isExplained {
		return readOnly(reason)
	}
	return c.write.explain(ctx, false, body.failure)
}

// watchedBody tells a broken response from the failures of its reader.
type watchedBody struct {
	from    io.Reader
	failure error
}

func (b *watchedBody) Read(into []byte) (int, error) {
	n, err := b.from.Read(into)
	if err != nil && !errors.Is(err, io.EOF) {
		b.failure = err
	}
	return n, err
}

// readOnly corrects the error of a POST request that changes nothing, and so has no unknown outcome.
func readOnly(err error) error {
	if api.KindOf(err) == api.KindUnknown {
		return api.WrapError(api.KindUnreachable, "the request to virtlvmd was interrupted or has timed out; repeat the command", err)
	}
	return err
}
