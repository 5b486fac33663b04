//! Flat and HNSW indexes of vectors.
