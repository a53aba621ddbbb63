// This program creates, resizes and deletes a volume through the socket given as its argument.
// TestGeneratedClient builds it with the output of oapi-codegen.
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
)

func main() {
	const volume = "vg_san/generated"
	client := must(NewClientWithResponses("http://localhost", WithHTTPClient(&http.Client{Transport: &http.Transport{
		DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", os.Args[1]) },
	}})))
	var req CommandRequest

	check(req.FromVolumeCreateRequest(VolumeCreateRequest{Args: CreateArgs{Volume: volume, Size: new(int64(8 << 20))}}))
	fmt.Println("created", must(run(client, "create", req).AsVolumeResult()).Volume)

	check(req.FromVolumeResizeRequest(VolumeResizeRequest{Args: ResizeArgs{Volume: volume, Size: 4 << 20, Add: new(true)}}))
	for range 2 { // the retry must not add to the size again
		fmt.Println("resized", *must(run(client, "resize", req).AsVolumeResult()).Size>>20)
	}
	fmt.Println("size", must(client.GetVolumeWithResponse(context.Background(), &GetVolumeParams{Volume: volume})).JSON200.Size>>20)

	check(req.FromVolumeDeleteRequest(VolumeDeleteRequest{Args: DeleteArgs{Volume: volume}}))
	fmt.Println("deleted", must(run(client, "delete", req).AsEraseResult()).Deleted)
}

func run(client *ClientWithResponses, key string, req CommandRequest) *Command_Answer {
	ctx := context.Background()
	submitted := must(client.SubmitCommandWithResponse(ctx, &SubmitCommandParams{IdempotencyKey: &key}, req))
	if submitted.JSON202 == nil {
		log.Fatalf("%s: %s", key, submitted.Body)
	}
	ended := must(client.GetCommandWithResponse(ctx, submitted.JSON202.Id, &GetCommandParams{Wait: new(120)}))
	if ended.JSON200 == nil || ended.JSON200.Answer == nil {
		log.Fatalf("%s: %s", key, ended.Body)
	}
	return ended.JSON200.Answer
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
