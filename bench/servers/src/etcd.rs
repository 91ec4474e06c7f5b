//! Six calls of etcd's gRPC interface. The crate `etcd-client`, which uses tonic too, would need
//! `protoc` to build.
//!
//! The messages have only the fields in use. prost encodes a bare value as a message with that
//! value in field 1, and `()` as a message without fields.

use std::net::SocketAddr;

use bytes::Bytes;
use http::uri::PathAndQuery;
use prost::Message;
use synod_bench::Result;
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic_prost::ProstCodec;

/// A connection to one member.
#[derive(Debug)]
pub struct Client(Grpc<Channel>);

#[derive(Message)]
struct StatusResponse {
    #[prost(message, required, tag = 1)]
    header: ResponseHeader,
    #[prost(uint64, tag = 4)]
    leader: u64,
}

#[derive(Message)]
struct ResponseHeader(#[prost(uint64, tag = 2)] u64);

#[derive(Message)]
struct PutRequest(#[prost(string)] String, #[prost(bytes = "bytes")] Bytes);

#[derive(Message)]
struct RangeResponse(#[prost(message, repeated, tag = 2)] Vec<KeyValue>);

#[derive(Message)]
struct KeyValue(#[prost(bytes = "bytes", tag = 5)] Bytes);

#[derive(Message)]
struct LeaseGrantResponse(#[prost(int64, tag = 2)] i64);

#[derive(Message)]
struct LockRequest(#[prost(string)] String, #[prost(int64)] i64);

#[derive(Message)]
struct LockResponse(#[prost(bytes = "bytes", tag = 2)] Bytes);

impl Client {
    /// Connects to the client port of a member.
    pub async fn connect(address: SocketAddr) -> Result<Self> {
        let endpoint = Channel::from_shared(format!("http://{address}"))?;
        Ok(Self(Grpc::new(endpoint.connect().await?)))
    }

    /// Returns whether the member leads, if it knows a leader.
    pub(crate) async fn leads(&self) -> Result<Option<bool>> {
        let status: StatusResponse = self.call("/etcdserverpb.Maintenance/Status", ()).await?;
        let ResponseHeader(member) = status.header;
        Ok((status.leader != 0).then_some(status.leader == member))
    }

    /// Sets a key.
    pub async fn put(&self, key: String, value: Bytes) -> Result {
        let request = PutRequest(key, value);
        self.call("/etcdserverpb.KV/Put", request).await
    }

    /// Reads a key linearizably.
    pub async fn get(&self, key: String) -> Result<Option<Bytes>> {
        let RangeResponse(mut pairs) = self.call("/etcdserverpb.KV/Range", key).await?;
        Ok(pairs.pop().map(|KeyValue(value)| value))
    }

    /// Returns the id of a new lease.
    pub async fn grant_lease(&self, seconds: i64) -> Result<i64> {
        let LeaseGrantResponse(id) = self.call("/etcdserverpb.Lease/LeaseGrant", seconds).await?;
        Ok(id)
    }

    /// Waits for a lock, and returns the key that releases it.
    pub async fn lock(&self, name: &str, lease: i64) -> Result<Bytes> {
        let request = LockRequest(name.into(), lease);
        let LockResponse(key) = self.call("/v3lockpb.Lock/Lock", request).await?;
        Ok(key)
    }

    /// Releases a lock.
    pub async fn unlock(&self, key: Bytes) -> Result {
        self.call("/v3lockpb.Lock/Unlock", key).await
    }

    async fn call<R>(&self, path: &'static str, request: impl Message + 'static) -> Result<R>
    where
        R: Message + Default + 'static,
    {
        let mut grpc = self.0.clone();
        grpc.ready().await?;
        let path = PathAndQuery::from_static(path);
        let response = grpc.unary(tonic::Request::new(request), path, ProstCodec::default());
        Ok(response.await?.into_inner())
    }
}
