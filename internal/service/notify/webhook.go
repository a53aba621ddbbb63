package notify

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"virtlvm/internal/api"
)

var headerName = regexp.MustCompile(`^[A-Za-z0-9_-]+$`)

var proxySchemes = []string{"http", "https", "socks5", "socks5h"}

func checkWebhook(w api.WebhookSettings) error {
	if u, err := url.Parse(w.URL); err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || strings.Contains(w.URL, " ") {
		return errors.New("the webhook's URL is not of the form https://HOST/PATH or http://HOST/PATH")
	}
	if u, err := url.Parse(w.Proxy); w.Proxy != "" && (err != nil || u.Hostname() == "" || !slices.Contains(proxySchemes, u.Scheme)) {
		return errors.New("the proxy is not of the form http://HOST:PORT, https://HOST:PORT or socks5://HOST:PORT")
	}
	if err := checkFormat(w); err != nil {
		return err
	}
	for name, value := range w.Headers {
		if !headerName.MatchString(name) || printable(value) != value {
			return errors.New("a header is invalid; use the form NAME: VALUE, without control characters")
		}
	}
	return nil
}

func redactWebhook(w api.WebhookSettings) *api.WebhookSettings {
	shown := &api.WebhookSettings{URL: origin(w.URL), Headers: map[string]string{}, Format: w.Format, Proxy: origin(w.Proxy)}
	for name := range w.Headers {
		shown.Headers[name] = ""
	}
	return shown
}

func post(ctx context.Context, w api.WebhookSettings, config *tls.Config, m Message) error {
	req, err := newRequest(ctx, w, m)
	if err != nil {
		return errors.New("cannot call the webhook: its URL is invalid")
	}
	req.Header.Set("User-Agent", "virtlvm")
	for name, value := range w.Headers {
		req.Header.Set(name, value)
	}
	proxy := http.ProxyFromEnvironment
	if w.Proxy != "" {
		proxy = func(*http.Request) (*url.URL, error) { return url.Parse(w.Proxy) }
	}
	client := http.Client{
		Transport:     &http.Transport{Proxy: proxy, TLSClientConfig: config, DisableKeepAlives: true, OnProxyConnectResponse: checkTunnel},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	resp, err := client.Do(req)
	if err != nil {
		return errors.New("cannot call the webhook: " + cause(err))
	}
	defer resp.Body.Close()
	switch resp.StatusCode / 100 {
	case 2:
		return nil
	case 3:
		return fmt.Errorf("the webhook redirects with status %d, which is not followed; set the final URL", resp.StatusCode)
	}
	return fmt.Errorf("the webhook answered with status %d %s", resp.StatusCode, http.StatusText(resp.StatusCode))
}

// origin returns the part of a URL that is no secret.
func origin(address string) string {
	u, err := url.Parse(address)
	if err != nil || address == "" {
		return ""
	}
	return u.Scheme + "://" + u.Host
}

// tunnelRefused is the status with which a proxy has answered CONNECT.
type tunnelRefused int

func (t tunnelRefused) Error() string {
	return fmt.Sprintf("the proxy answered with status %d %s", int(t), http.StatusText(int(t)))
}

func checkTunnel(_ context.Context, _ *url.URL, _ *http.Request, resp *http.Response) error {
	if resp.StatusCode != http.StatusOK {
		return tunnelRefused(resp.StatusCode)
	}
	return nil
}

// cause describes a failed request without the error's own text, which contains the URL.
func cause(err error) string {
	if refused, ok := errors.AsType[tunnelRefused](err); ok {
		return refused.Error()
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && (op.Op == "proxyconnect" || op.Op == "socks connect") {
		return "cannot connect through the proxy: " + cause(op.Err)
	}
	if _, ok := errors.AsType[*net.DNSError](err); ok {
		return "its host name cannot be resolved"
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return "its certificate is expired, issued for another name, or not trusted; --ca-file adds a private CA"
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno.Error()
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return "no response in time"
	}
	return "the server sent no valid response; check the scheme and port of the URL"
}
