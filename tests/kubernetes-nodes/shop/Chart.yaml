apiVersion: v2
name: shop
description: The application that undelete.test.ts deletes and brings back
version: 1.0.0
