apiVersion: v2
name: quorate
description: A replicated key-value store with etcd's API, which grows, shrinks and heals with its StatefulSet
type: application
version: 2.0.0
appVersion: 2.0.0
