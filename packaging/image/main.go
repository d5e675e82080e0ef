// Writes the OCI image layout of packaging/image.ts with go-containerregistry, whose own commands need a registry for
// an image of several platforms. The argument is the directory, and standard input is a request in JSON.
package main

import (
	"encoding/json"
	"log"
	"os"
	"path"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

type request struct {
	Created v1.Time
	Config  v1.Config
	// The names (REPOSITORY:TAG) of the index of all platforms.
	Names     []string
	Platforms []struct {
		Architecture string
		// The path of a .tar.gz file with the root file system.
		Layer string
		// The name of this platform's image.
		Name string
	}
}

func main() {
	var wanted request
	check(json.NewDecoder(os.Stdin).Decode(&wanted))
	directory := must(layout.Write(os.Args[1], empty.Index))
	base := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	var index v1.ImageIndex = empty.Index
	var forDocker tarball.Manifest
	for _, each := range wanted.Platforms {
		platform := v1.Platform{OS: "linux", Architecture: each.Architecture}
		config := v1.ConfigFile{
			OS:           platform.OS,
			Architecture: platform.Architecture,
			Created:      wanted.Created,
			Config:       wanted.Config,
			RootFS:       v1.RootFS{Type: "layers"},
		}
		layer := must(tarball.LayerFromFile(each.Layer, tarball.WithMediaType(types.OCILayer)))
		addition := mutate.Addendum{Layer: layer, History: v1.History{Created: wanted.Created}}
		image := must(mutate.Append(must(mutate.ConfigFile(base, &config)), addition))
		check(directory.AppendImage(image, named(each.Name), layout.WithPlatform(platform)))
		index = mutate.AppendManifests(index, mutate.IndexAddendum{Add: image, Descriptor: v1.Descriptor{Platform: &platform}})
		forDocker = append(forDocker, tarball.Descriptor{
			Config:   blobPath(must(image.ConfigName())),
			RepoTags: []string{each.Name},
			Layers:   []string{blobPath(must(layer.Digest()))},
		})
	}
	for _, name := range wanted.Names {
		check(directory.AppendIndex(index, named(name)))
	}
	// `podman load`, and `docker load` without the containerd image store, read this file instead of index.json.
	check(directory.WriteFile("manifest.json", must(json.Marshal(forDocker)), 0o644))
}

// named gives the tag to skopeo and umoci, and the whole name to containerd, Docker and Podman.
func named(name string) layout.Option {
	return layout.WithAnnotations(map[string]string{
		"org.opencontainers.image.ref.name": name[strings.LastIndex(name, ":")+1:],
		"io.containerd.image.name":          name,
	})
}

func blobPath(hash v1.Hash) string {
	return path.Join("blobs", hash.Algorithm, hash.Hex)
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
