package main

import (
	"encoding/binary"
	"io"
	"log"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

const (
	rangeResponseField = 1
	kvsField           = 2
	valueField         = 5
)

// listCodec keeps only the first byte of each listed value. gRPC's own codec copies every value twice, which takes CPU
// time from the servers.
type listCodec struct{ encoding.CodecV2 }

func (c listCodec) Unmarshal(data mem.BufferSlice, into any) error {
	var path []protowire.Number
	switch into.(type) {
	case *pb.RangeResponse:
		path = []protowire.Number{kvsField, valueField}
	case *pb.RangeStreamResponse:
		path = []protowire.Number{rangeResponseField, kvsField, valueField}
	default:
		return c.CodecV2.Unmarshal(data, into)
	}
	reader := data.Reader()
	defer reader.Close()
	return proto.Unmarshal(truncated(reader, data.Len(), path), into.(proto.Message))
}

// truncated reads a message of size bytes, and returns it with the fields at path cut to one byte.
func truncated(reader *mem.Reader, size int, path []protowire.Number) []byte {
	if len(path) == 0 {
		first := read(reader, min(1, size))
		must(reader.Discard(size - len(first)))
		return first
	}
	kept := make([]byte, 0, 128)
	for end := reader.Remaining() - size; reader.Remaining() > end; {
		tag, number := must(binary.ReadUvarint(reader)), must(binary.ReadUvarint(reader))
		kept = protowire.AppendVarint(kept, tag)
		switch field, wireType := protowire.DecodeTag(tag); {
		case wireType == protowire.VarintType:
			kept = protowire.AppendVarint(kept, number)
		case wireType != protowire.BytesType:
			log.Fatalf("field %d of a response has the wire type %d", field, wireType)
		case field == path[0]:
			kept = protowire.AppendBytes(kept, truncated(reader, int(number), path[1:]))
		default:
			kept = protowire.AppendBytes(kept, read(reader, int(number)))
		}
	}
	return kept
}

func read(reader *mem.Reader, size int) []byte {
	bytes := make([]byte, size)
	must(io.ReadFull(reader, bytes))
	return bytes
}
