"""Strict DNS resolvers: c-ares in Node.js, and Go's own."""
