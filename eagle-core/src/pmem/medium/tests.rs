//! Copies to and from a medium, at every alignment.

use super::*;

#[test]
fn shared_bytes_begin_and_end_anywhere() {
    let map = Mapping::anonymous(65536).unwrap();
    map.map(0, 65536).unwrap();
    let medium = Medium::new(map, 65536).unwrap();
    for at in 4096..4104 {
        for len in 0..40 {
            medium.write_shared(Offset::from_raw(4096), &[0xee; 64]);
            let bytes: Vec<u8> = (1..=len).collect();
            medium.write_shared(Offset::from_raw(at), &bytes);
            let mut read = vec![0; usize::from(len)];
            medium.read_shared(Offset::from_raw(at), &mut read);
            assert_eq!(read, bytes);
            let mut around = [0; 64];
            medium.read_shared(Offset::from_raw(4096), &mut around);
            let skip = (at - 4096) as usize;
            let untouched = around[..skip].iter().chain(&around[skip + bytes.len()..]);
            assert!(untouched.copied().all(|byte| byte == 0xee));
        }
    }
}

#[test]
fn bytes_of_any_length_are_copied_and_none_beside_them() {
    let map = Mapping::anonymous(65536).unwrap();
    map.map(0, 65536).unwrap();
    let medium = Medium::new(map, 65536).unwrap();
    let bytes: Vec<u8> = (1..=100).collect();
    for len in 0..=100 {
        let at = Offset::from_raw(4096 + 3);
        // SAFETY: the medium is this test's own.
        unsafe {
            medium.zero_owned(Offset::from_raw(4096), 256);
            medium.write_owned(at, &bytes[..len]);
        }
        let mut found = [0; 256];
        medium.read_shared(Offset::from_raw(4096), &mut found);
        let mut wanted = [0; 256];
        wanted[3..3 + len].copy_from_slice(&bytes[..len]);
        assert_eq!(found, wanted, "{len}");
        let split = len / 3;
        // SAFETY: the medium is this test's own.
        unsafe {
            medium.zero_owned(Offset::from_raw(4096), 256);
            let pieces = [&bytes[..split], &[], &bytes[split..len]];
            assert_eq!(medium.write_pieces_owned(at, pieces), len);
        }
        medium.read_shared(Offset::from_raw(4096), &mut found);
        assert_eq!(found, wanted, "{len} in pieces");
    }
}
